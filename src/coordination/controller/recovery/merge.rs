//! Applies the plan of `adoption` to a survivor's image. The lost nodes may have gone on changing and uploading.

use super::topics;
use crate::adoption::plan::{self, Adoption, AdoptionFacts, WayBack};
use highwater_ids::*;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::{Command, ConfigChange};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::levels::Feature;
use highwater_metadata::needed_features::of_config;
use highwater_text::times;
use highwater_text::words::{counted, listed, named};
use highwater_tier::backup::checkpoint::contents::Contents;
use highwater_tier::backup::checkpoint::offsets::GroupOffsets;
use highwater_tier::backup::checkpoint::supplement::SavedConfigs;
use highwater_tier::backup::recovery::{BucketView, SavedState};
use highwater_tier::backup::restore::partitions::with_raised_revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The surviving brokers, each with the configs of its file if it has told them.
pub(super) type BrokerFiles = BTreeMap<BrokerId, Option<SavedConfigs>>;

/// Returns what the operator should know.
pub(super) fn merge(image: &mut Image, view: &BucketView, files: BrokerFiles) -> Vec<String> {
    let mut warnings = Vec::new();
    match view {
        BucketView::Unused => return warnings,
        BucketView::Unusable(why) => {
            image.tiers.bucket.ownership = Ownership::Lost { to: image.cluster_id };
            warnings.push(format!(
                "The bucket is left alone, because {why}. Nothing is adopted from its checkpoints. Uploads stop, and \
                 old records may be unreadable. Better mend that first. If the lost nodes went on, a later \
                 `highwater tier claim` needs --accept-loss, and gives up their uploads."
            ));
        }
        BucketView::Read { bucket_id, newest_number, saved } => {
            if saved.as_ref().map_or(0, |saved| saved.number) < *newest_number {
                warnings.push(format!("Checkpoint {newest_number} is damaged, so its changes cannot be adopted."));
            }
            warnings.extend(saved.as_ref().map(|saved| adopt(image, saved, files)).unwrap_or_default());
            let state = &mut image.tiers.bucket;
            (state.ownership, state.bucket_id) = (Ownership::Owned, *bucket_id);
            state.accepted_checkpoint = state.accepted_checkpoint.max(*newest_number);
            state.inherited_checkpoint = state.accepted_checkpoint;
            image.tiers.partitions.clone().keys().for_each(|id| image.keep_tiered_start(*id));
        }
    }
    // A checkpoint of the former controllers must not pass for one of the new history.
    image.tiers.bucket.writers.clear();
    image.tiers.partitions = image.tiers.partitions.iter().map(|(id, old)| (*id, with_raised_revision(*old))).collect();
    image.tiers.revision += 1;
    warnings
}

/// A checkpoint that is not newer than the image still knows the files of the lost nodes.
fn adopt(image: &mut Image, saved: &SavedState, files: BrokerFiles) -> Vec<String> {
    let (checkpoint, survivors, mut warnings) = (&saved.checkpoint, Vec::from_iter(files.keys().copied()), Vec::new());
    let mut contents =
        if saved.is_newer { checkpoint.contents.clone() } else { Contents::of(image, GroupOffsets::new()) };
    let left_out = if saved.is_newer { leave_out_newer_configs(image, &mut contents) } else { None };
    let secrets = saved.secrets.as_ref().ok();
    let adoption = plan::make(AdoptionFacts { way: WayBack::Recovery, image, checkpoint, contents, secrets, files });
    if saved.is_newer {
        warnings.push(format!(
            "THE LOST NODES WENT ON without the survivors until at least {} UTC, as the bucket shows. The records that \
             they acknowledged after the last contact are missing, unless the checkpoint has them.",
            times::shown(checkpoint.header.time_ms)
        ));
        warnings.push(format!(
            "From checkpoint {} the recovery adopts {}.",
            saved.number,
            adopted(image, saved, &adoption)
        ));
        warnings.extend(saved.secrets.as_ref().err().map(|why| {
            format!(
                "Users, tokens and secret configs cannot be adopted, because {why}. They are as at the last contact, so \
                 a deleted user or an old password may work again."
            )
        }));
        if checkpoint.supplement.lacks_offsets {
            warnings.push(format!(
                "Checkpoint {} may lack some offsets, because a coordinator did not respond. Check the groups that \
                 began after the last contact before their consumers start.",
                saved.number
            ));
        }
        warnings.extend(left_out.into_iter().chain(adopt_schemas(image, saved)));
    }
    warnings.extend(adoption.warnings.iter().map(|warning| format!("By checkpoint {}, {warning}.", saved.number)));
    image.apply(image.index, &Command::ChangeAccess { changes: adoption.access });
    // `apply` would also change the ELRs, on which the verdicts rest.
    for ConfigChange { resource, set } in &adoption.configs {
        image.configs.change(resource, set.iter().map(|(name, value)| (name, value.as_ref())));
    }
    let mirrors = checkpoint.supplement.mirrors.as_ref().filter(|_| saved.is_newer);
    warnings.extend(topics::adopt(image, &adoption.contents, mirrors, &survivors));
    if saved.is_newer {
        image.adopt_forks(&checkpoint.supplement.forks);
        if image.allows(Feature::Sets) {
            image.sets = (&checkpoint.supplement.sets).into();
        }
    }
    warnings
}

/// Lists the kinds of facts that change.
fn adopted(image: &Image, saved: &SavedState, adoption: &Adoption) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for change in &adoption.access {
        let noun = match change {
            AccessChange::AddAcl(_) | AccessChange::RemoveAcl(_) => "ACL",
            AccessChange::SetQuotas { .. } => "quota",
            AccessChange::SetCredentials { .. } => "user",
            _ => "token",
        };
        *counts.entry(noun).or_default() += 1;
    }
    let configs = Vec::from_iter(BTreeSet::from_iter(adoption.configs.iter().flat_map(|change| change.set.keys())));
    let known = saved.checkpoint.contents.topics.iter().filter(|topic| image.topic(topic.id).is_some());
    let changed = known.filter(|topic| !image.configs.of_topic(&topic.name).iter().eq(topic.configs.iter()));
    let topics = Vec::from_iter(changed.map(|topic| &topic.name));
    let has_schemas = saved.schemas.as_ref().is_some_and(|schemas| schemas.revision > image.schemas.revision);

    let mut facts = vec!["the uploads".to_string()];
    facts.extend(counts.iter().map(|(noun, count)| counted(*count as u64, &format!("changed {noun}"))));
    facts.extend(has_schemas.then(|| "the schemas".to_string()));
    facts.extend((!topics.is_empty()).then(|| format!("the configs of {}", named("topic", &topics))));
    facts.extend((!configs.is_empty()).then(|| format!("the {}", named("config", &configs))));
    listed(facts)
}

/// The lost nodes may have finalized an upgrade, of which no survivor has heard.
fn leave_out_newer_configs(image: &Image, contents: &mut Contents) -> Option<String> {
    let (level, mut left_out) = (image.level(), BTreeSet::new());
    for configs in contents.topics.iter_mut().map(|topic| &mut topic.configs).chain(contents.configs.values_mut()) {
        configs.retain(|name, _| {
            let is_allowed = of_config(name).is_none_or(|feature| level.has(feature));
            left_out.extend((!is_allowed).then(|| name.clone()));
            is_allowed
        });
    }
    (!left_out.is_empty()).then(|| {
        format!("Feature level {level} cannot adopt {}. Finalize the upgrade, and set that again.", listed(left_out))
    })
}

/// Takes over the schemas of a newer checkpoint, which its uploaded records need. Returns a warning if they are lost.
fn adopt_schemas(image: &mut Image, SavedState { checkpoint, schemas, .. }: &SavedState) -> Option<String> {
    let (own, is_lost) =
        (Arc::make_mut(&mut image.schemas), checkpoint.supplement.schemas.is_some() && schemas.is_none());
    let next_id_min = own.next_id_min.max(checkpoint.supplement.next_schema_id.unwrap_or(0));
    if let Some(newer) = schemas.as_ref().filter(|newer| newer.revision > own.revision) {
        own.clone_from(newer);
    }
    own.next_id_min = own.next_id_min.max(next_id_min);
    is_lost.then(|| {
        "The schemas of the bucket's newest checkpoint are damaged, so those since the last contact are lost.".into()
    })
}

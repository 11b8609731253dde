//! Tells an operator what a restore brings back, and what it does not.

use super::plan::Plan;
use highwater_config::topic_tiering::COPY_DISABLE;
use highwater_controller::adoption::local_state;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_proto::admin::{RestoreRequest, RestoreSummary, TierCheckpoint};
use highwater_text::words::{counted, named, size};
use highwater_tier::backup::checkpoint::contents::{SavedTopic, Secrets};
use highwater_tier::backup::restore::offsets::capped_offsets;
use highwater_tier::backup::restore::partitions;
use highwater_tier::backup::restore::source::Source;
use std::collections::BTreeSet;

pub(crate) fn of_cluster(
    url: &str,
    source: &Source,
    plan: &Plan,
    secrets: &Secrets,
    image: &Image,
    request: &RestoreRequest,
) -> RestoreSummary {
    let mut summary = of_topic(url, source, plan);
    let supplement = &source.checkpoint.supplement;
    summary.users = secrets.users.len() as u64;
    summary.offsets_ms = supplement.offsets_ms.filter(|_| !request.newest_offsets);
    summary.warnings.extend(warnings(source, secrets, image, request));
    if summary.groups > 0 || supplement.lacks_offsets {
        summary.warnings.extend(offset_warnings(source, request));
    }
    summary
}

/// Describes the topics of a plan.
pub(crate) fn of_topic(url: &str, source: &Source, plan: &Plan) -> RestoreSummary {
    let (contents, time_ms) = (&plan.contents, source.checkpoint.header.time_ms);
    let expired = &plan.findings.expired;
    let expired_bytes = expired.values().copied().fold(0, u64::saturating_add);
    let when = if plan.holds_deletions { "once the hold ends" } else { "at once" };
    let expiry = (!expired.is_empty()).then(|| {
        format!(
            "retention will delete {} of {} {when}, because the records are older or larger than it allows; \
             --keep-expired keeps them",
            if expired_bytes < 1 << 20 { counted(expired_bytes, "byte") } else { size(expired_bytes) },
            named("topic", &Vec::from_iter(expired.keys()))
        )
    });
    let topics: Vec<&SavedTopic> = partitions::topics(contents).collect();
    let changelogs = local_state::warning(topics.iter().map(|topic| topic.name.as_str()));
    let stored: Vec<_> = contents.tiered_partitions().filter_map(|(_, entry)| entry.stored).collect();
    let groups: BTreeSet<String> = capped_offsets(contents).into_iter().map(|offsets| offsets.group).collect();
    RestoreSummary {
        checkpoint: Some(TierCheckpoint { number: source.number, time_ms }),
        age_ms: clock::wall_ms().saturating_sub(time_ms).max(0),
        url: url.to_string(),
        source_cluster: contents.cluster.to_string(),
        topics: topics.len() as u64,
        tiered_topics: topics.iter().filter(|topic| topic.has_tiered_records()).count() as u64,
        partitions: topics.iter().map(|topic| topic.partitions.len() as u64).sum(),
        remote_bytes: stored.iter().map(|stored| stored.bytes).fold(0, u64::saturating_add),
        newest_record_ms: stored.iter().map(|stored| stored.newest_ms).max().filter(|ms| *ms >= 0),
        acls: contents.acls.len() as u64,
        quotas: contents.quotas.len() as u64,
        groups: groups.len() as u64,
        links: contents.links.len() as u64,
        kept_checkpoints: source
            .listing
            .iter()
            .map(|kept| TierCheckpoint { number: kept.number, time_ms: kept.modified_ms })
            .collect(),
        warnings: plan.warnings.iter().cloned().chain(expiry).chain(changelogs).collect(),
        is_checked: true,
        holds_deletions: plan.holds_deletions,
        damage: plan.findings.damage.clone(),
        damaged_objects: plan.findings.damaged_objects,
        expired_bytes,
        ..RestoreSummary::default()
    }
}

/// Returns the warning about topics whose uploads were stopped.
pub(crate) fn stopped_uploads(topics: &[SavedTopic]) -> Option<String> {
    let stopped = topics.iter().filter(|topic| topic.configs.get(COPY_DISABLE.name()).is_some_and(|on| on == "true"));
    let stopped: Vec<&str> = stopped.map(|topic| topic.name.as_str()).collect();
    (!stopped.is_empty()).then(|| {
        format!("the bucket lacks the records that {} got since {COPY_DISABLE} was set", named("topic", &stopped))
    })
}

/// Tells which jobs repeat work, or may lose results.
fn offset_warnings(source: &Source, request: &RestoreRequest) -> Vec<String> {
    const AHEAD: &str = "a job may skip inputs whose results the bucket lacks; reset such a group to an earlier time";
    let supplement = &source.checkpoint.supplement;
    if supplement.offsets_ms.is_none() {
        return vec![format!("the checkpoint's offsets were not matched with its uploads, so {AHEAD}")];
    }
    let behind = Vec::from_iter(BTreeSet::from_iter(supplement.newest_offsets.iter().map(|one| &one.group)));
    let (groups, new_groups) = (named("group", &behind), named("group", &supplement.new_groups));
    let warnings = [
        (!behind.is_empty()).then(|| match request.newest_offsets {
            true => format!("with --newest-offsets, {groups} may be ahead of the uploads: {AHEAD}"),
            false => format!(
                "{groups} will repeat work, because newer offsets could be ahead of the output in the bucket; \
                 --newest-offsets restores those"
            ),
        }),
        (!supplement.new_groups.is_empty() && !request.newest_offsets).then(|| {
            format!("{new_groups} had no older offsets for some partitions, and will read those from the start")
        }),
        supplement.lacks_offsets.then(|| {
            "a coordinator did not respond to the checkpoint, so some groups have older offsets, or none".to_string()
        }),
    ];
    warnings.into_iter().flatten().collect()
}

fn warnings(source: &Source, secrets: &Secrets, image: &Image, request: &RestoreRequest) -> Vec<String> {
    let contents = &source.checkpoint.contents;
    let empty = contents.topics.iter().filter(|topic| !topic.is_mirror && !topic.has_tiered_records());
    let empty: Vec<&str> = empty.map(|topic| topic.name.as_str()).collect();
    let lost_users = (contents.user_count > secrets.users.len()).then(|| {
        let reason = match source.checkpoint.secrets {
            Some(_) if request.without_secrets => "--without-secrets is given",
            Some(_) => "this cluster lacks the old highwater.tier.encryption.key",
            None => "the old cluster had no highwater.tier.encryption.key",
        };
        format!("create {} again, because {reason}", counted(contents.user_count as u64, "user"))
    });
    let replaced =
        secrets.users.iter().filter(|(user, saved)| image.access.users.get(user).is_some_and(|own| own != saved));
    let replaced: Vec<&str> = replaced.map(|(user, _)| user.as_str()).collect();
    let warnings = [
        (!source.is_chosen && source.highest_number() > source.number)
            .then(|| format!("checkpoint {} is damaged, so an older one is used", source.highest_number())),
        (!request.read_only && source.highest_number() > source.number).then(|| {
            format!(
                "this cluster will delete all that the bucket got after checkpoint {}; --read-only and --topic leave it",
                source.number
            )
        }),
        (!empty.is_empty()).then(|| {
let topics = named("topic", &empty);
            let jobs = if contents.offsets.is_empty() { "" } else { "; no job writes its earlier results there again" };
            format!("the bucket has no records of {topics}, which will be empty{jobs}")
        }),
        stopped_uploads(&contents.topics),
        lost_users,
        (!replaced.is_empty())
            .then(|| format!("the old cluster's password will replace that of {}", named("user", &replaced))),
    ];
    warnings.into_iter().flatten().collect()
}

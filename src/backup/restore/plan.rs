//! Works out what a restore would create: the configs of its topics, and the records that are damaged or expired.

use crate::cluster::TierCluster;
use crate::inspection::{self, Findings};
use highwater_admin_context::nodes::join_each;
use highwater_admin_context::progress::{Progress, refused};
use highwater_controller::bucket::inherited::{self, ClusterConfigs, RETENTION_BYTES, RETENTION_MS};
use highwater_ids::BrokerId;
use highwater_metadata::image::configs::Configs;
use highwater_platform::clock;
use highwater_proto::admin::{RestoreRequest, RestoreResponse};
use highwater_text::words::named;
use highwater_tier::checkpoint::contents::{ConfigsByResource, Contents, SavedTopic};
use highwater_tier::checkpoint::format::Checkpoint;
use highwater_tier::checkpoint::supplement::SavedConfigs;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

pub(crate) struct Plan {
    /// The facts to restore. The topics have the configs that they are created with.
    pub contents: Contents,
    pub findings: Findings,
    pub warnings: Vec<String>,
}

impl Plan {
    /// `contents` is the part of `checkpoint` that is restored.
    pub(crate) async fn of(
        cluster: &TierCluster,
        checkpoint: &Checkpoint,
        mut contents: Contents,
        request: &RestoreRequest,
        progress: &Progress<RestoreResponse>,
    ) -> Result<Plan, Status> {
        let old_files = checkpoint.supplement.as_ref().and_then(|supplement| supplement.broker_configs.clone());
        let knows_files = old_files.is_some();
        let old = ClusterConfigs::new(Configs::default(), &checkpoint.contents.configs, &old_files.unwrap_or_default());
        let (new_files, silent) = broker_files(cluster).await?;
        let is_whole = request.topic.is_empty();
        let restored = if is_whole { contents.configs.clone() } else { ConfigsByResource::new() };
        let new = ClusterConfigs::new(cluster.parts.image().configs.clone(), &restored, &new_files);

        let mut warnings = pin_configs(&mut contents.topics, &old, &new, knows_files);
        if !silent.is_empty() {
            warnings.push(format!(
                "cannot read the configs of {}, whose own retention may delete restored records",
                named("broker", &silent)
            ));
        }
        let changed = if is_whole && knows_files { inherited::changed_file_configs(&old, &new) } else { Vec::new() };
        if !changed.is_empty() {
            warnings.push(format!(
                "the old nodes had other configs, which only their files can set: {}",
                changed.join(", ")
            ));
        }
        if is_whole && !contents.acls.is_empty() && !inherited::checks_acls(&new) {
            warnings
                .push("the ACLs will have no effect, because authorizer.class.name is not set on all brokers".into());
        }

        let retentions = contents.topics.iter().map(|topic| (topic.id, new.retention(&topic.configs))).collect();
        let mut findings =
            inspection::run(cluster.local.bucket()?, &contents.topics, &retentions, Some(progress)).await?;
        if request.keep_expired && !findings.expired.is_empty() {
            let expired = std::mem::take(&mut findings.expired);
            for topic in contents.topics.iter_mut().filter(|topic| expired.contains_key(&topic.name)) {
                topic.configs.extend([RETENTION_MS, RETENTION_BYTES].map(|name| (name.to_string(), "-1".to_string())));
            }
            let topics = named("topic", &Vec::from_iter(expired.keys()));
            warnings.push(format!("--keep-expired sets {RETENTION_MS}=-1 and {RETENTION_BYTES}=-1 on {topics}"));
        }
        Ok(Plan { contents, findings, warnings })
    }

    /// Refuses damage that the operator has not accepted.
    pub(crate) fn check_damage(&self, request: &RestoreRequest) -> Result<(), Status> {
        if self.findings.damaged_objects == 0 || request.allow_damage {
            return Ok(());
        }
        Err(refused(format!(
            "{}; bring the objects back, try an older --checkpoint, or restore the rest with --allow-damage",
            self.findings.loss()
        )))
    }
}

/// Returns the configs in the files of this cluster's running brokers, and the brokers that did not tell theirs.
async fn broker_files(cluster: &TierCluster) -> Result<(BTreeMap<BrokerId, SavedConfigs>, Vec<BrokerId>), Status> {
    let (image, peers) = (cluster.parts.image(), cluster.local.peers()?);
    let brokers = image.brokers.keys().copied().filter(|id| image.is_active(*id));
    let (mut files, mut silent) = (BTreeMap::new(), Vec::new());
    for (id, told) in join_each(brokers.map(|id| (id, peers.saved_configs(id)))).await {
        let told = told.ok().flatten();
        silent.extend(told.is_none().then_some(id));
        files.insert(id, told.unwrap_or_default());
    }
    Ok((files, silent))
}

/// Gives the topics the inherited values that would change otherwise. Returns the warnings about that.
fn pin_configs(
    topics: &mut [SavedTopic],
    old: &ClusterConfigs,
    new: &ClusterConfigs,
    knows_files: bool,
) -> Vec<String> {
    let [usual, cautious] = [true, false].map(|trusts_new| match knows_files {
        true => inherited::pinned(old, new),
        false => inherited::pinned_without_files(old, new, trusts_new),
    });
    let (mut set, mut changed) = (BTreeSet::new(), Vec::new());
    for topic in topics.iter_mut() {
        // Without the old files only the records at stake justify a guess.
        if !knows_files && !topic.has_tiered_records() {
            continue;
        }
        let pins = if !knows_files && would_lose_records(topic, new) { &cautious } else { &usual };
        let before = topic.configs.len();
        for (name, value) in pins {
            topic.configs.entry(name.clone()).or_insert_with(|| {
                set.insert(format!("{name}={value}"));
                value.clone()
            });
        }
        changed.extend((topic.configs.len() > before).then(|| topic.name.clone()));
    }
    let (set, topics) = (Vec::from_iter(set).join(", "), named("topic", &changed));
    const UNKNOWN: &str = "the checkpoint lacks the configs of the old nodes' files, such as log.retention.ms";
    match (knows_files, changed.is_empty()) {
        (true, true) => Vec::new(),
        (true, false) => vec![format!("{set} will be set on {topics}, as inherited from the old brokers' configs")],
        (false, true) => vec![format!("{UNKNOWN}; topics inherit those of this cluster")],
        (false, false) => vec![format!(
            "{UNKNOWN}. To keep all records, {set} will be set on {topics}; check retention and cleanup.policy afterwards"
        )],
    }
}

/// Tells whether the topic's oldest segment in some partition is beyond the retention that it would inherit.
fn would_lose_records(topic: &SavedTopic, new: &ClusterConfigs) -> bool {
    let (retention, now_ms) = (new.retention(&topic.configs), clock::wall_ms());
    let mut summaries = topic.partitions.iter().filter_map(|partition| partition.tiered?.stored);
    summaries.any(|stored| retention.certainly_expired_bytes(stored, now_ms) > 0)
}

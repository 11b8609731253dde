//! Works out what a restore would create: the configs of its topics, and the records that are damaged or expired.

use crate::backup::inspection::{self, Findings};
use crate::context::nodes::join_each;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use highwater_controller::adoption::inherited::{RETENTION_BYTES, RETENTION_MS};
use highwater_controller::adoption::plan::{self, Adoption, AdoptionFacts, WayBack};
use highwater_ids::BrokerId;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::ConfigChange;
use highwater_metadata::levels::{FINALIZE_COMMAND, Feature};
use highwater_proto::admin::{RestoreRequest, RestoreResponse};
use highwater_text::words::named;
use highwater_tier::backup::checkpoint::contents::{Contents, Secrets};
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::checkpoint::supplement::SavedConfigs;
use std::collections::BTreeMap;
use tonic::Status;

pub(crate) struct Plan {
    /// The facts to restore. The topics have the configs that they are created with.
    pub contents: Contents,
    pub access: Vec<AccessChange>,
    pub configs: Vec<ConfigChange>,
    /// The restore begins a hold.
    pub holds_deletions: bool,
    pub findings: Findings,
    pub warnings: Vec<String>,
}

impl Plan {
    /// `contents` is the part of `checkpoint` that is restored.
    pub(crate) async fn of(
        cluster: &TierCluster,
        checkpoint: &Checkpoint,
        contents: Contents,
        secrets: Option<&Secrets>,
        request: &RestoreRequest,
        progress: &Progress<RestoreResponse>,
    ) -> Result<Plan, Status> {
        let way = if request.topic.is_empty() { WayBack::ClusterRestore } else { WayBack::TopicRestore };
        let (files, image) = (broker_files(cluster).await?, cluster.parts.image());
        let Adoption { mut contents, access, configs, inherited, mut warnings } =
            plan::make(AdoptionFacts { way, image: &image, checkpoint, contents, secrets, files });
        let holds_deletions = !request.read_only && image.allows(Feature::Hold);
        if !request.read_only && !holds_deletions {
            warnings.push(format!(
                "feature level {} has NO HOLD on deletions, so retention and compaction apply at once, by configs that \
                 may be outdated; better upgrade all nodes and run `{FINALIZE_COMMAND}` first",
                image.level()
            ));
        }

        let retentions = contents.topics.iter().map(|topic| (topic.id, inherited.retention(&topic.configs))).collect();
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
        Ok(Plan { contents, access, configs, holds_deletions, findings, warnings })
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

/// Returns the configs in the files of this cluster's running brokers, where they tell them.
async fn broker_files(cluster: &TierCluster) -> Result<BTreeMap<BrokerId, Option<SavedConfigs>>, Status> {
    let (image, peers) = (cluster.parts.image(), cluster.local.peers()?);
    let brokers = image.brokers.keys().copied().filter(|id| image.is_active(*id));
    let told = join_each(brokers.map(|id| (id, peers.saved_configs(id)))).await;
    Ok(told.into_iter().map(|(id, told)| (id, told.ok())).collect())
}

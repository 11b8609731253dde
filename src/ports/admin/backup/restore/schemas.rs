//! Restores the schema registry of a checkpoint.

use crate::context::errors;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use highwater_metadata::image::Image;
use highwater_metadata::schemas::edits::in_changes;
use highwater_metadata::schemas::state::Schemas;
use highwater_proto::admin::{RestoreRequest, RestoreResponse};
use highwater_text::words::first_listed;
use highwater_tier::backup::checkpoint::error::CheckpointError;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::backup::restore::source::Source;
use highwater_tier::bucket::handle::Bucket;
use std::sync::Arc;
use tonic::Status;

pub(crate) struct SavedSchemas {
    /// Its `next_id_min` is that of the restored cluster.
    pub state: Arc<Schemas>,
    /// The reason why the checkpoint's schemas cannot be read. `state` has none then.
    pub damage: Option<String>,
}

impl SavedSchemas {
    pub(crate) async fn read(bucket: &Bucket, source: &Source) -> Result<SavedSchemas, Status> {
        let (mut state, damage) = match source.checkpoint.supplement.schemas {
            None => (Schemas::default(), None),
            Some(object) => match object.read(bucket).await {
                Err(error @ CheckpointError::Damaged(_)) => {
                    (Schemas::default(), Some(format!("{error} ({})", object.name())))
                }
                read => (read.map_err(refused)?, None),
            },
        };
        state.next_id_min = source.first_schema_id().unwrap_or(0);
        Ok(SavedSchemas { state: Arc::new(state), damage })
    }

    /// Returns a warning if the cluster lacks schemas that a topic's subjects had. The restore of one topic leaves the
    /// registry as it is.
    pub(crate) fn missing_for(&self, topic: &str, image: &Image) -> Option<String> {
        let subjects =
            ["key", "value"].into_iter().filter_map(|part| self.state.subjects.get(&*format!("{topic}-{part}")));
        let is_served = |id: &i32| {
            let guid = image.schemas.guid_of("", *id);
            guid == self.state.guid_of("", *id) && guid.is_some_and(|guid| image.schemas.schemas.contains_key(&guid))
        };
        let ids = subjects.flat_map(|subject| subject.versions.values().map(|version| version.id));
        let missing = Vec::from_iter(ids.filter(|id| !is_served(id)));
        (!missing.is_empty()).then(|| {
            format!(
                "this cluster lacks the topic's schemas with the ids {}, so consumers cannot decode their \
                 records; restore the checkpoint in another cluster with --read-only, and copy them with \
                 `highwater schema import`",
                first_listed(missing, 10)
            )
        })
    }

    /// Fails if this cluster has given one of the ids to another schema, or if they are damaged.
    pub(crate) async fn check(&self, image: &Image, request: &RestoreRequest) -> Result<(), Status> {
        if let Some(damage) = self.damage.as_ref().filter(|_| !request.allow_damage) {
            return Err(refused(format!(
                "{damage}; try an older --checkpoint, or restore the rest with --allow-damage"
            )));
        }
        if self.state.is_empty() {
            return Ok(());
        }
        let (mut own, saved) = (Schemas::clone(&image.schemas), self.state.clone());
        let tried = storage::off_thread(move || Ok(saved.as_edits().iter().try_for_each(|edit| own.edit(edit)))).await;
        tried.map_err(refused)?.map_err(|conflict| {
            refused(format!(
                "schemas were registered in this cluster before its restore, and {conflict}; stop the clients, and \
                 begin again with empty data directories"
            ))
        })
    }

    pub(crate) async fn restore(
        &self,
        cluster: &TierCluster,
        progress: &Progress<RestoreResponse>,
    ) -> Result<(), Status> {
        if self.state.next_id_min == 0 {
            return Ok(());
        }
        let saved = self.state.clone();
        let changes = storage::off_thread(move || Ok(in_changes(saved.as_edits()))).await.map_err(refused)?;
        let total = changes.len();
        for (done, change) in changes.into_iter().enumerate() {
            cluster.check_restoring()?;
            cluster.parts.registry.commit_all(vec![change]).await.map_err(errors::of_registry)?;
            progress.step("schemas", done + 1, total).await;
        }
        Ok(())
    }
}

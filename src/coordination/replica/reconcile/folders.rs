//! Folders of partitions that this broker no longer hosts. A deletion that the broker saw removes the folder at once.
//! Other unknown folders are set aside for a grace time, once the image has caught up.

use highwater_ids::*;
use highwater_log::disk::folder::strays::kept_until;
use highwater_log::disk::folder::{PartitionFolder, StrayFolder};
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::image::Image;
use highwater_platform::{clock, threads};
use tokio::task::JoinSet;

/// Deletions that run beside the changes of roles. A further one waits.
const DELETIONS_MAX: usize = 8;

/// The deletions that are under way.
#[derive(Default)]
pub(crate) struct Deletions(JoinSet<()>);

impl Deletions {
    /// Removes the folders of partitions that the image has taken from this broker.
    ///
    /// Does not wait for deleted topics, because a failover must not wait for thousands of folders. A partition that
    /// has only moved away may come back, so its folder is gone when this returns.
    pub(crate) async fn delete(&mut self, folders: &FolderSet, image: &Image, ids: Vec<TopicPartition>) {
        if self.0.len() >= DELETIONS_MAX {
            self.0.join_next().await;
        }
        let of_deleted_topics: Vec<_> = ids.iter().copied().filter(|id| image.topic(id.topic).is_none()).collect();
        let may_return = of_deleted_topics.len() < ids.len();
        let (folders, (running, ended)) = (folders.clone(), tokio::sync::oneshot::channel::<()>());
        threads::spawn_blocking_in(&mut self.0, move || {
            if may_return {
                folders.reset_high_watermarks(&ids);
            }
            delete_folders(&folders, &ids, of_deleted_topics);
            drop(running);
        });
        if may_return {
            let _ = ended.await;
        }
    }

    pub(crate) async fn finish(&mut self) {
        while self.0.join_next().await.is_some() {}
    }
}

fn delete_folders(folders: &FolderSet, ids: &[TopicPartition], of_deleted_topics: Vec<TopicPartition>) {
    let [partition, others @ ..] = ids else { return };
    match folders.delete_all(ids) {
        Ok(()) => {
            logging::info!(%partition, others = others.len(), "removed the folder: the partition left this broker")
        }
        Err(error) => {
            logging::warn!(%error, "the folder of a partition that left this broker could not be removed; check the disk");
            folders.delete_later(of_deleted_topics);
        }
    }
}

/// Sets the folders aside that belong to no partition assigned here. Retention removes them after `grace_ms`.
///
/// Rule 13: the image must have caught up, because only then does it tell of everything that was deleted while this
/// node was away. This node did not see the deletion happen, so it destroys nothing at once.
pub(crate) async fn set_strays_aside(folders: FolderSet, image: &Image, me: BrokerId, grace_ms: i64) {
    let searched = folders.clone();
    let strays = match threads::spawn_blocking(move || searched.found()).await {
        Ok(Ok(found)) => strays(found, image, me),
        Ok(Err(error)) => {
            logging::warn!(%error, "the data folder could not be searched for deleted partitions");
            return;
        }
        Err(_) => return,
    };
    if strays.is_empty() {
        return;
    }
    let _done_or_logged = threads::spawn_blocking(move || {
        folders.reset_high_watermarks(&strays);
        for id in strays {
            match folders.keep_as_stray(id, clock::wall_ms()) {
                Ok(Some(StrayFolder { path, bytes })) => logging::warn!(
                    partition = %id, path = %path.display(), bytes, until = kept_until(clock::wall_ms(), grace_ms),
                    "set the folder aside, because the partition has no replica on this broker any more; it is \
                     removed after highwater.stray.retention.ms, so move it elsewhere to keep it"
                ),
                Ok(None) => {}
                Err(error) => logging::warn!(
                    partition = %id, %error,
                    "the folder of a partition that left this broker could not be set aside; check the disk"
                ),
            }
        }
    })
    .await;
}

pub(crate) fn is_assigned(image: &Image, id: TopicPartition, me: BrokerId) -> bool {
    image.partition(id).is_some_and(|p| p.replicas.contains(&me))
}

/// Rule 13: returns the folders that belong to no partition assigned to this node. The image must have caught up.
pub(crate) fn strays(found: Vec<PartitionFolder>, image: &Image, me: BrokerId) -> Vec<TopicPartition> {
    found.into_iter().map(|folder| folder.id).filter(|id| !is_assigned(image, *id, me)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::log_config;
    use crate::testing::{id, image, topic_config};
    use highwater_config::topic::Durability;
    use highwater_log::disk::folder_set::opening::FolderSetConfig;
    use highwater_platform::disk::faults::end_after;

    #[tokio::test]
    async fn a_failed_deletion_is_tried_again_unless_the_partition_may_return() {
        let data = tempfile::tempdir().unwrap();
        let folders = FolderSet::open(&FolderSetConfig::of_data_dir(data.path(), true)).unwrap();
        let (moved, deleted) = (id(), TopicPartition::new(TopicId(uuid::Uuid::from_u128(999)), 0));
        for id in [moved, deleted] {
            folders.log(id, "t", log_config(&topic_config(Durability::Sync))).unwrap();
        }
        let (refusing, mut deletions) = (end_after(data.path(), 0), Deletions::default());
        deletions.delete(&folders, &image(1, &[1], 0, 0, None), vec![moved, deleted]).await;
        deletions.finish().await;
        assert!(folders.retry_deletions().is_err());
        drop(refusing);
        folders.retry_deletions().unwrap();
        assert_eq!(folders.found().unwrap().iter().map(|folder| folder.id).collect::<Vec<_>>(), [moved]);
    }
}

use super::*;
use crate::error::PROPOSE_TIMEOUT;
use crate::replica_states::ReplicaState;
use crate::testing::{broker, lone_controller};
use futures::future::{BoxFuture, ready};
use highwater_config::tier::TierConfig;
use highwater_ids::LeaderEpoch;
use highwater_metadata::command::Command;
use highwater_metadata::levels::LEVEL_FEATURE;
use highwater_platform::bucket::Location;
use highwater_platform::disk;
use highwater_tier::backup::checkpoint::offsets::TopicOffsets;
use parking_lot::Mutex;
use std::path::PathBuf;

/// Unmounts a bucket when it is asked for configs, which is between a writer's listing and its checkpoint.
#[derive(Default)]
struct UnmountingPeers {
    /// The bucket, and where it goes.
    unmount: Mutex<Option<[PathBuf; 2]>>,
}

impl BackupPeers for UnmountingPeers {
    fn saved_configs(&self, _: BrokerId) -> BoxFuture<'static, Result<SavedConfigs, String>> {
        if let Some([bucket, away]) = self.unmount.lock().take() {
            disk::rename(&bucket, &away).and_then(|()| disk::create_dir(&bucket)).unwrap();
        }
        Box::pin(ready(Err("no response".into())))
    }

    fn group_offsets(
        &self,
        _: BrokerId,
        _: i32,
        _: LeaderEpoch,
    ) -> BoxFuture<'static, Result<Vec<TopicOffsets>, String>> {
        Box::pin(ready(Ok(Vec::new())))
    }

    fn find_mark(&self, _: String, _: String) -> BoxFuture<'static, Result<Option<bool>, String>> {
        Box::pin(ready(Ok(None)))
    }

    fn replica_states(&self, _: BrokerId, _: Vec<TopicPartition>) -> BoxFuture<'static, Vec<ReplicaState>> {
        Box::pin(ready(Vec::new()))
    }

    fn cluster_at(&self, _: String) -> BoxFuture<'static, Result<Option<String>, String>> {
        Box::pin(ready(Ok(None)))
    }
}

#[tokio::test]
async fn a_checkpoint_below_the_mount_point_does_not_make_the_bucket_an_older_copy() {
    let directory = tempfile::tempdir().unwrap();
    let [path, away, below] = ["bucket", "away", "below"].map(|name| directory.path().join(name));
    let quorum = lone_controller(directory.path()).await;
    quorum.propose(Command::RegisterBroker(broker(1).registration), PROPOSE_TIMEOUT).await.unwrap();
    let epoch = quorum.image().brokers[&BrokerId(1)].epoch;
    for command in [
        Command::UnfenceBroker { broker: BrokerId(1), epoch },
        Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level: 6 },
    ] {
        quorum.propose(command, PROPOSE_TIMEOUT).await.unwrap();
    }
    let bucket = Bucket::open(TierConfig::with_location(Location::Directory(path.clone()), &Default::default()));
    let peers = Arc::new(UnmountingPeers::default());
    let mut writer = Writer::new(quorum.clone(), bucket.unwrap(), peers.clone());
    writer.update(true).await.unwrap();

    *peers.unmount.lock() = Some([path.clone(), away.clone()]);
    let while_unmounted = writer.update(true).await.map(drop);
    disk::rename(&path, &below).and_then(|()| disk::rename(&away, &path)).unwrap();

    assert_eq!(storage::newest_number(&writer.update(true).await.unwrap()), 2);
    assert_eq!(quorum.image().tiers.bucket.accepted_checkpoint, 2);
    assert!(matches!(while_unmounted, Err(KeeperError::Bucket(BucketError::OtherBucket(_)))), "{while_unmounted:?}");
}

//! Watches the log folders, and tells the controller of replicas that were lost with one (replication.md, rules 11 and
//! 19).

use super::registry::PartitionRegistry;
use highwater_config::storage::DISK_RESERVE_BYTES;
use highwater_ids::*;
use highwater_metadata::command::{DamageReport, MetadataError};
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError};
use highwater_platform::threads;
use std::sync::Arc;
use std::time::Duration;

/// How often a folder's presence and space are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks one folder until it fails. Then the reconciler gives up its partitions.
pub(super) async fn watch(registry: Arc<PartitionRegistry>, number: usize) {
    let Ok(folder) = registry.folders.members()[number].online() else { return };
    tokio::select! {
        () = folder.until_offline() => {}
        () = check_for_ever(&registry, number) => {}
    }
    // A node without any folder ends, and is fenced.
    if registry.folders.is_offline() {
        return;
    }
    registry.folder_failed.notify_one();
    loop {
        let folders = registry.folders.clone();
        let Ok(Err(error)) = threads::spawn_blocking(move || folders.note_failures()).await else { return };
        logging::error!(%error, "cannot note in the data folder that a log folder has failed; trying again");
        tokio::time::sleep(ANSWER_TIMEOUT).await;
    }
}

async fn check_for_ever(registry: &PartitionRegistry, number: usize) {
    loop {
        let reserve = ConfigLayers::new(&registry.quorum.image().configs, &registry.config.kafka, registry.node.broker)
            .get(DISK_RESERVE_BYTES);
        let folders = registry.folders.clone();
        let _checked = threads::spawn_blocking(move || folders.members()[number].check(reserve)).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns once no replica that this start found to be lost is in an ISR or ELR. The image must have caught up.
pub(super) async fn report_lost_at_start(registry: &Arc<PartitionRegistry>) {
    let me = registry.node.broker;
    let lost = registry.folders.find_lost(registry.quorum.image().partitions_on(me));
    let still_trusted = || -> Vec<DamageReport> {
        let image = registry.quorum.image();
        let report = |id: &TopicPartition| {
            let view = image.partition(*id).filter(|view| view.isr.contains(&me) || view.elr.contains(&me))?;
            Some(DamageReport { partition: *id, leader_epoch: view.leader_epoch, from: Offset::ZERO })
        };
        lost.iter().filter_map(report).collect()
    };
    if !lost.is_empty() {
        logging::warn!(
            replicas = lost.len(),
            "a log folder has failed, is missing or was emptied: its replicas are out of sync until they are copied again"
        );
    }
    loop {
        report_lost(registry.clone(), still_trusted()).await;
        if still_trusted().is_empty() {
            return;
        }
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// Takes lost replicas out of ISR and ELR. The caller learns the outcome from the image.
///
/// They are first reported as damaged, which every version knows. Only the last replica of a partition needs more.
pub(super) async fn report_lost(registry: Arc<PartitionRegistry>, reports: Vec<DamageReport>) {
    if reports.is_empty() {
        return;
    }
    let (broker, epoch) = (registry.node.broker, registry.node.epoch());
    let results = submit(&registry, Intent::ReportDamage { broker, epoch, reports: reports.clone() }).await;
    let is_last = |result: &Result<(), IntentError>| *result == Err(MetadataError::NoOtherReplica(broker).into());
    let last = reports.into_iter().zip(results).filter(|(_, result)| is_last(result));
    let reports: Vec<DamageReport> = last.map(|(report, _)| report).collect();
    let Some(first) = reports.first() else { return };
    logging::error!(
        partition = %first.partition, others = reports.len() - 1,
        "the last in-sync replica was lost with its log folder: the partition stays offline until an eligible replica \
         returns, or until `highwater topic elect --unclean`"
    );
    submit(&registry, Intent::ReportLoss { broker, epoch, reports }).await;
}

/// Returns one result for each report, or none after an error.
async fn submit(registry: &PartitionRegistry, intent: Intent) -> Vec<Result<(), IntentError>> {
    match registry.controller.submit(intent, ANSWER_TIMEOUT).await {
        Ok(IntentAnswer::Results(results)) => results,
        answer => {
            logging::warn!(?answer, "lost replicas could not be reported to the controller; trying again");
            Vec::new()
        }
    }
}

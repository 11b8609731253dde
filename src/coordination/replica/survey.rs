//! Reports the ends of all logs of this node, for a recovery from a lost majority.
//!
//! A node that has started without a quorum has no open logs, because it could not register. The survey then opens them,
//! reads their ends, and closes them again.

use super::config::log_config;
use super::partition::ends::LogEnds;
use super::registry::PartitionRegistry;
use highwater_ids::*;
use highwater_log::disk::close_many::close_all;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::threads;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Logs opened (and recovered) at the same time.
const OPENING_MAX: usize = 8;

/// The ends of each log; `None` for one that is lost or cannot be opened. A log that was never made has no entry.
pub type SurveyedLogs = BTreeMap<TopicPartition, Option<LogEnds>>;

/// The logs that a survey could not open, each with whether its error may pass.
type UnopenedLogs = BTreeSet<(TopicPartition, bool)>;

/// How this process has used the logs.
#[derive(Default)]
pub enum LogUse {
    #[default]
    Untouched,
    /// The logs have not changed since. `are_closed` says that each was recovered, synced and closed. There is no
    /// result if a passing error kept a log closed. The survey is then repeated, and does not warn again of the logs in
    /// `unopened`.
    Surveyed { logs: Option<Arc<SurveyedLogs>>, are_closed: bool, unopened: UnopenedLogs },
    /// The partitions follow the image.
    Served,
}

/// Returns `None` while logs are still being opened, or wait for room on their disk or for open files. Such logs are
/// not lost. Blocks the thread.
pub(crate) fn take(registry: &PartitionRegistry, image: &Image, usage: &mut LogUse) -> Option<Arc<SurveyedLogs>> {
    if registry.folders.online().any(|folder| folder.finish_replay().is_err()) {
        return None;
    }
    match usage {
        LogUse::Untouched | LogUse::Surveyed { logs: None, .. } => {
            let mut unopened = match usage {
                LogUse::Surveyed { unopened, .. } => std::mem::take(unopened),
                _ => UnopenedLogs::new(),
            };
            let (logs, are_closed) = read_closed(registry, image, &mut unopened);
            let logs = logs.map(Arc::new);
            *usage = LogUse::Surveyed { logs: logs.clone(), are_closed, unopened };
            logs
        }
        LogUse::Surveyed { logs, .. } => logs.clone(),
        LogUse::Served if *registry.followed.borrow() == RaftIndex(0) => None,
        LogUse::Served => {
            let retried = registry.retried_opens.lock().clone();
            let made = image.partitions_on(registry.node.broker).filter(|id| registry.folders.number_of(*id).is_some());
            let ends = |id| registry.get(id).and_then(|partition| partition.log_ends());
            made.map(|id| (!retried.contains(&id)).then(|| (id, ends(id)))).collect::<Option<_>>().map(Arc::new)
        }
    }
}

fn read_closed(
    registry: &PartitionRegistry,
    image: &Image,
    unopened: &mut UnopenedLogs,
) -> (Option<SurveyedLogs>, bool) {
    let (me, folders) = (registry.node.broker, &registry.folders);
    let suspect = BTreeSet::from_iter(folders.find_lost(image.partitions_on(me)));
    let high_watermarks = folders.load_high_watermarks().unwrap_or_default();
    let layers = ConfigLayers::new(&image.configs, &registry.config.kafka, me);
    let made = image.partitions_on(me).filter(|id| folders.number_of(*id).is_some());
    let (waiting, opened) = (Mutex::new(Vec::from_iter(made)), Mutex::new(Vec::new()));
    let next = || waiting.lock().pop();
    threads::in_parallel(OPENING_MAX, || {
        while let Some(id) = next() {
            let name = image.topic(id.topic).map_or("", |topic| topic.name.as_str());
            let log = folders.log(id, name, log_config(&layers.topic_config(name)));
            opened.lock().push((id, log));
        }
    });
    let mut surveyed: SurveyedLogs = suspect.iter().map(|id| (*id, None)).collect();
    let (mut logs, mut are_all_open, mut must_wait) = (Vec::new(), true, false);
    for (id, log) in opened.into_inner() {
        if let Err(error) = &log {
            let is_new = unopened.insert((id, error.is_transient()));
            if is_new && !error.is_transient() {
                logging::warn!(partition = %id, %error, "this replica counts as lost");
            } else if is_new && !must_wait {
                logging::warn!(partition = %id, %error, "a recovery needs this log, which cannot be opened now");
            }
            must_wait |= error.is_transient();
        }
        let log = log.ok();
        let ends = log.as_ref().map(|log| {
            let ends = LogEnds::of(log, high_watermarks.get(&id).copied().unwrap_or_default());
            // Records below the high watermark were on the disk once, unless the topic is kept in the page cache.
            let may_have_lost_writes = suspect.contains(&id) || ends.end < ends.high_watermark;
            LogEnds { may_have_lost_writes, ..ends }
        });
        surveyed.insert(id, ends);
        are_all_open &= log.is_some();
        logs.extend(log);
    }
    ((!must_wait).then_some(surveyed), close_all(&mut logs) && are_all_open)
}

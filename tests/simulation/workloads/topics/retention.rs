//! Runs a topic whose retention is so short that a follower which was away falls behind the log start.

use super::ledger::{LogId, log_id};
use super::traffic::Traffic;
use crate::clients::client::Client;
use crate::cluster::clocks;
use crate::machine;
use crate::report;
use crate::run::{Run, within};
use crate::workloads::commands::view::View;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "topics-retention";
const SEGMENT_BYTES: i64 = 1_024;
const ROUNDING_MS: i64 = 2;
const LOOK_INTERVAL: Duration = Duration::from_millis(1_500);
/// The time for the last records to expire, on a clock that may have drifted.
const EXPIRY_MAX: Duration = Duration::from_secs(90);

/// Each limit is −1 if it is off.
pub struct Retention {
    traffic: Rc<Traffic>,
    bytes: i64,
    ms: i64,
}

impl Retention {
    pub async fn create(run: &Rc<Run>) -> Retention {
        let client = Client::new(&run.cluster, TOPIC);
        let (bytes, ms) =
            *client.chance().choose(&[(2_000, -1), (8_000, -1), (-1, 1_000), (-1, 4_000), (5_000, 2_000)]);
        let values = [bytes, ms, SEGMENT_BYTES].map(|value| value.to_string());
        let names = ["retention.bytes", "retention.ms", "internal.segment.bytes"];
        let configs = Vec::from_iter(names.into_iter().zip(values.iter().map(String::as_str)));
        client.create_topic(TOPIC, 1, &configs).await;
        Retention { traffic: Traffic::new(run, TOPIC), bytes, ms }
    }

    pub async fn play(self, run: &Run) {
        let mut chance = machine::stream("retention");
        let clients = self.traffic.start(1);
        let mut look = async || {
            let view = View::take(&run.cluster, &mut chance, Some(TOPIC)).await;
            let topic = &view.topics[TOPIC];
            let offsets = topic.partitions[0].offsets;
            offsets.iter().for_each(|offsets| self.check_start(run, log_id(topic, 0), offsets.log_start));
            (log_id(topic, 0), offsets.filter(|offsets| offsets.told_by_leader))
        };
        let (id, _) = look().await;
        while !run.is_stopping() {
            machine::sleep(LOOK_INTERVAL).await;
            look().await;
        }
        clients.await;
        self.check_start(run, id, self.traffic.read_back(id).await);
        within(EXPIRY_MAX, "retention did not remove the old records", async || match look().await {
            (_, Some(log)) if self.ms >= 0 && log.log_start == log.high_watermark => Ok(()),
            (_, Some(log)) if self.ms < 0 && log.size_bytes <= self.bytes + SEGMENT_BYTES => Ok(()),
            (_, log) => Err(format!("{log:?}")),
        })
        .await;
    }

    /// Fails the run unless one of the limits allows that the log begins at `start`.
    fn check_start(&self, run: &Run, id: LogId, start: i64) {
        let mut ledger = self.traffic.ledger.borrow_mut();
        let removed = Vec::from_iter(ledger.log(id).records.range(..start).map(|(_, value)| value.sequence() as usize));
        let Some(&newest) = removed.iter().max() else { return };
        let bytes_left: usize = ledger.sends[newest + 1..].iter().map(|send| send.bytes).sum();
        if (0..=bytes_left as i64).contains(&self.bytes) {
            return;
        }
        let sent_at = ledger.sends[newest].at;
        let (age, (_, lead_ms)) =
            (machine::now() - sent_at, clocks::lead_range_ms(&clocks::of_brokers(&run.cluster), sent_at));
        let is_too_old = |lead_ms: i64| self.ms >= 0 && age.as_millis() as i64 + lead_ms >= self.ms - ROUNDING_MS;
        if is_too_old(0) {
            return;
        }
        if !is_too_old(lead_ms) {
            let limits = format!("retention.bytes is {}, retention.ms is {}", self.bytes, self.ms);
            let evidence =
                format!("{TOPIC} begins at {start}, behind a record of {age:?} ago, with {bytes_left} bytes");
            report::fail("retention removed too much", format_args!("{evidence}; {limits}"));
        }
        report::excuse("retention on a clock that was ahead");
    }
}

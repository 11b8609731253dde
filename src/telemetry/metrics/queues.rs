//! The metrics of share groups.

use super::definition::{Metric, counter, gauge};

const SHARE_PARTITION: &[&str] = &["group", "topic", "partition"];

pub static SHARE_WAITING: Metric =
    gauge("highwater_share_waiting_records", "records", "Records that a member could acquire now.").of(SHARE_PARTITION);
pub static SHARE_LOCKED: Metric =
    gauge("highwater_share_locked_records", "records", "Records that members hold.").of(SHARE_PARTITION);
pub static SHARE_REDELIVERED: Metric =
    counter("highwater_share_redelivered_records_total", "records", "Deliveries after a record's first one.")
        .of(SHARE_PARTITION);
pub static SHARE_DEAD: Metric =
    counter("highwater_share_dead_records_total", "records", "Records that were rejected or delivered too often.")
        .of(SHARE_PARTITION);
pub static SHARE_UNLISTED_PARTITIONS: Metric =
    gauge("highwater_share_unlisted_partitions", "partitions", "Share partitions without lines of their own.");
pub static SHARE_DELIVERIES: Metric =
    counter("highwater_share_deliveries_total", "records", "Deliveries to share groups that have ended.")
        .by("outcome", &["accepted", "released", "rejected", "expired"]);
pub static SHARE_DEATHS: Metric =
    counter("highwater_share_deaths_total", "records", "Dead records of all share groups on this node.");
pub static SHARE_DEAD_LETTERS: Metric =
    counter("highwater_share_dead_letters_total", "records", "Dead letters that this node has written.");
pub static SHARE_DEAD_LETTERS_BLOCKED: Metric =
    gauge("highwater_share_dead_letters_blocked", "records", "Dead records whose letters cannot be written now.");
pub static SHARE_DELETED: Metric = counter(
    "highwater_share_deleted_records_total",
    "records",
    "Records that retention or a purge deleted while they waited for a share group.",
);
pub static SHARE_SESSIONS: Metric = gauge("highwater_share_sessions", "sessions", "Open share sessions.");

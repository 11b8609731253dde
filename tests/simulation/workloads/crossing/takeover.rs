//! Compares the mirror with its source, and moves the queue there by a promotion or a failover.

use super::ledger::number_of;
use super::setup::{Crossing, QUEUE, SCHEDULE, STEP_MAX};
use super::shift::{Shift, group_starts, read_queue};
use crate::clients::client::{Client, Failure};
use crate::clients::configs::ResourceType;
use crate::clients::reader::{EARLIEST, LATEST, Reader};
use crate::cluster::Cluster;
use crate::faults::unrest;
use crate::plan::fault::Kind;
use crate::report::{self, fail};
use crate::run::{while_moving, within};
use crate::workloads::jobs::Position;
use crate::workloads::link::Admin;
use crate::workloads::plain::read_of;
use chaos_checker::chance::Random;
use chaos_checker::history::Value;
use highwater_proto::admin::{ChangeMirrorRequest, MirrorLink, MirrorState, PromoteMirrorRequest};
use kafka_protocol::error::ResponseError;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const UNREST: [Kind; 5] = [Kind::Kill, Kind::Pause, Kind::Cut, Kind::BucketDown, Kind::BucketSlow];

/// The state that the mirror was seen to have.
pub struct Copied {
    records: BTreeMap<Position, Value>,
    starts: BTreeMap<i32, i64>,
}

/// Waits until the mirror has the records and the progress of a completed shift.
pub async fn compare(crossing: &Crossing, mirror: &Rc<Cluster>) -> Copied {
    let (admin, client) = (Admin::new(&crossing.run, mirror), Client::new(mirror, "crossing-comparer"));
    let (records, starts) = (crossing.ledger.borrow().kept.clone(), crossing.ledger.borrow().finished_ends.clone());
    while_moving(STEP_MAX, "the mirror did not catch up", async || {
        if let Some(reason) = stop_reason(&status(&admin).await) {
            fail("mirror stopped", reason);
        }
        let copied = group_starts(&client).await;
        if copied == starts { Ok(()) } else { Err(format!("the group is at {copied:?} of {starts:?}")) }
    })
    .await;
    let arrivals = read_queue(crossing, &client).await;
    crossing.ledger.borrow().first_missing(&arrivals).unwrap_or_else(|why| fail("offset beyond the end", why));
    Copied { records, starts }
}

/// Makes the mirror writable while the source is under load. `is_recovered` says that the source may have lost records.
pub async fn take_over(
    crossing: &Rc<Crossing>,
    mirror: &Rc<Cluster>,
    copied: Copied,
    is_recovered: bool,
    chance: &mut Random,
) {
    let (admin, shift) = (Admin::new(&crossing.run, mirror), Shift::start(crossing, &crossing.run.cluster));
    let (client, is_planned, nodes) = (shift.client("operator"), chance.one_in(2), mirror.nodes());
    client.pause(500, 3_000).await;
    let taking = async {
        if is_planned && promote(&shift, &admin, &client, is_recovered).await {
            return report::count("queues promoted", 1);
        }
        fail_over(&shift, &admin, &client).await;
        judge_failover(crossing, &admin, copied, is_recovered).await;
        report::count("queues failed over", 1);
    };
    futures::join!(taking, unrest::disturb(&nodes, &UNREST, chance, |kind| kind));
}

/// Follows the manual's steps, after which nothing may be lost or repeated. Returns false if the link has stopped.
async fn promote(shift: &Shift, admin: &Admin, client: &Rc<Client>, is_recovered: bool) -> bool {
    shift.stop_producers().await;
    shift.break_off().await;
    let starts = group_starts(client).await;
    if shift.crossing.features.is_delayed {
        let paused = [("highwater.schedule.paused", "true")];
        let pause = async || client.set_configs(None, (ResourceType::Topic, SCHEDULE), &paused).await;
        within(STEP_MAX, "the schedule was not paused", pause).await;
    }
    let request = PromoteMirrorRequest { name: QUEUE.into(), timeout_ms: 10_000, ..Default::default() };
    let is_promoted =
        within(STEP_MAX, "the mirror was not promoted", async || match stop_reason(&status(admin).await) {
            Some(_) if is_recovered => Ok(false),
            Some(reason) => fail("mirror stopped", reason),
            None => admin.promote(&request).await.map(|_| true).map_err(|status| status.message().to_string()),
        })
        .await;
    let mut ledger = shift.crossing.ledger.borrow_mut();
    ledger.kept.extend(shift.arrivals.borrow().iter().map(|(at, (value, _))| (*at, *value)));
    ledger.finished_ends = starts;
    is_promoted
}

/// Often lets one topic fall behind first, so that the copies are from different moments.
async fn fail_over(shift: &Shift, admin: &Admin, client: &Client) {
    let pauses = !client.chance().one_in(3);
    let behind = client.chance().some(&shift.crossing.topics(), pauses.into()).pop();
    if let Some(topic) = behind {
        // The link refuses to pause a topic that has stopped, and that one falls behind too.
        let _paused_or_not = admin.pause(&ChangeMirrorRequest { name: QUEUE.into(), topics: vec![topic.into()] }).await;
        client.pause(500, 8_000).await;
    }
    let request = ChangeMirrorRequest { name: QUEUE.into(), topics: Vec::new() };
    let attempt = async || admin.failover(&request).await.map_err(|status| status.message().to_string());
    within(STEP_MAX, "the mirror did not fail over", attempt).await;
    shift.break_off().await;
}

/// The queue owes each record that the mirror has copied, also into its schedule topic. Those may arrive twice.
async fn judge_failover(crossing: &Crossing, admin: &Admin, copied: Copied, is_recovered: bool) {
    let (client, link) = (Client::new(&admin.cluster, "crossing-heir"), status(admin).await);
    let entrance = link.topics.iter().find(|topic| topic.name == crossing.entrance());
    let seals = Vec::from_iter(entrance.iter().flat_map(|topic| &topic.partitions).map(|it| it.end.unwrap_or(0)));
    let mut present = BTreeSet::from_iter(copied.records.values().map(|value| number_of(*value)));
    for partition in 0..crossing.features.partitions {
        present.extend(read_entrance(&client, crossing.entrance(), partition).await.into_iter().map(number_of));
    }
    let mut ledger = crossing.ledger.borrow_mut();
    for (number, sent) in ledger.records.iter_mut().enumerate() {
        // After a recovery, an offset may name another record at the mirror.
        let is_sealed = !is_recovered && sent.ack.is_some_and(|(offset, _)| offset < seals[sent.partition as usize]);
        sent.is_owed = is_sealed || present.contains(&number);
        sent.copies_max += usize::from(crossing.features.is_delayed && sent.copies_max > 0);
    }
    (ledger.kept, ledger.finished_ends) = (copied.records, copied.starts);
    ledger.finished_ends.retain(|_, _| !is_recovered);
}

/// Returns the values in a partition whose leader may be deleting its oldest records.
async fn read_entrance(client: &Rc<Client>, topic: &str, partition: i32) -> Vec<Value> {
    let (mut reader, mut values) = (Reader::new(client, topic, partition, 0), Vec::new());
    let end = reader.offset_at(LATEST).await;
    while reader.position < end {
        match reader.attempt().await {
            Ok(records) => values.extend(records.iter().filter_map(|record| read_of(0, record).value)),
            Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => {
                reader.position = reader.offset_at(EARLIEST).await
            }
            Err(failure) => client.retry_after(failure, "Fetch").await,
        }
    }
    values
}

async fn status(admin: &Admin) -> MirrorLink {
    admin.link(QUEUE).await.unwrap_or_else(|| fail("false claim", "the link does not exist"))
}

fn stop_reason(link: &MirrorLink) -> Option<String> {
    let stopped = link.topics.iter().find(|topic| topic.state() == MirrorState::Stopped || !topic.reason.is_empty());
    stopped.map(|topic| format!("{}: {}", topic.name, topic.reason))
}

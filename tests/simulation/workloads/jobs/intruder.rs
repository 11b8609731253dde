//! A client outside the group. It must get no records, and its acknowledgements of the workers' records must not count.

use super::state::{JOBS, Jobs};
use crate::clients::client::{Client, Failure};
use crate::machine::now_ms;
use crate::report;
use crate::workloads::queue::session::Session;
use chaos_checker::history::queue::Decision;
use kafka_protocol::error::ResponseError::{InvalidRecordState, InvalidRequest};
use std::rc::Rc;

const NAME: &str = "jobs-intruder";
/// The intruder chooses among so many of the newest deliveries. Their records are locked, deferred or just finished.
const NEWEST: usize = 6;

pub async fn intrude(jobs: Rc<Jobs>) {
    let client = Client::new(&jobs.run.cluster, NAME);
    while !jobs.run.is_stopping() {
        client.pause(100, 2_000).await;
        let newest = Vec::from_iter(jobs.ledger.borrow().deliveries.iter().rev().take(NEWEST).map(|it| it.position));
        let Some((partition, offset)) = client.chance().some(&newest, 1).pop() else { continue };
        let decision = *client.chance().choose(&[Decision::Accept, Decision::Release, Decision::Reject]);
        let attempt = async {
            let mut session = Session::new(&client, JOBS, NAME, partition).await?;
            session.wait_ms = client.chance().between(0, 100) as i32;
            if let Some(got) = session.fetch(&[]).await?.acquired?.first() {
                report::fail("record for an outsider", format_args!("{NAME} got {JOBS}-{partition}@{}", got.offset));
            }
            session.acknowledge(&[(offset, decision)]).await?.acknowledgement
        };
        match attempt.await {
            Ok(()) => jobs.ledger.borrow_mut().intrusions.push(((partition, offset), now_ms())),
            Err(Failure::Refused(InvalidRecordState | InvalidRequest)) => report::count("intrusions refused", 1),
            Err(failure) => {
                client.forget_leader(JOBS, partition);
                client.retry_after(failure, "ShareAcknowledge").await;
            }
        }
    }
}

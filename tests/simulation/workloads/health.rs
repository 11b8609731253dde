//! Asks every node for the verdict on health, and holds it against a client that writes to all brokers.
//!
//! The client runs on the director's host, because no node can notice a cut between itself and a client.

use crate::clients::client::{Client, Failure};
use crate::clients::producer::Producer;
use crate::cluster::clocks;
use crate::cluster::node::Node;
use crate::machine::{self, seam};
use crate::report;
use crate::run::{Needs, Run, within};
use futures::future::join_all;
use highwater_proto::admin::doctor_client::DoctorClient;
use highwater_proto::admin::{FindProblemsRequest, FindProblemsResponse, Finding, Severity, Verdict};
use kafka_protocol::error::ResponseError::RequestTimedOut;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "health";
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a verdict may be wrong. The canary tests a disk every five seconds, and gives it ten.
const WRONG_MAX: Duration = Duration::from_secs(25);
/// The time after a healing within which the verdict says that clients work.
const RECOVERY_MAX: Duration = Duration::from_secs(60);
/// The difference between clocks at which the doctor warns, less its error of measurement.
const CLOCK_WARNING_MS: i64 = 990;
/// The doctor's words for a slow disk.
const SLOW_DISK_SIGN: &str = "far longer than elsewhere";
/// The limit on open files below which the doctor warns.
const OPEN_FILES_MIN: u64 = 16_144;

/// For each partition whose writes fail, the time of the first failure and the last reason.
type Failing = RefCell<BTreeMap<i32, (Duration, Failure)>>;

pub async fn play(run: Rc<Run>) {
    let (client, partitions) = (Client::new(&run.cluster, "health-writer"), run.cluster.brokers().len() as i32);
    client.create_topic(TOPIC, partitions, &[]).await;
    run.prepared().await;

    let failing = Failing::default();
    let writers = join_all((0..partitions).map(|partition| write(&run, &client, partition, &failing)));
    futures::join!(writers, watch(&run, &failing));
    for node in run.cluster.nodes() {
        within(2 * RECOVERY_MAX, format_args!("{} did not call the healed cluster healthy", node.host), async || {
            // The operator may have removed the node meanwhile.
            if run.cluster.node(node.id).is_none() {
                Ok(())
            } else {
                check_healed(&run, &ask(&node).await.ok_or("no response")?)
            }
        })
        .await;
    }
}

async fn write(run: &Run, client: &Rc<Client>, partition: i32, failing: &Failing) {
    let mut producer = Producer::new(client, TOPIC, partition);
    while !run.is_stopping() {
        let batch = producer.batch(&[(None, Some(b"probe".to_vec()))]);
        match producer.attempt(&[batch]).await[0] {
            Ok(_) => drop(failing.borrow_mut().remove(&partition)),
            Err(failure) => {
                failing.borrow_mut().entry(partition).or_insert((machine::now(), failure)).1 = failure;
                client.retry_after(failure, "Produce").await;
            }
        }
        client.pause(200, 1_000).await;
    }
}

async fn watch(run: &Run, failing: &Failing) {
    let recovered = run.progress("a verdict that clients work, from most nodes", Needs::Several, RECOVERY_MAX);
    // For each node: since when it has said that clients work, since when `healthy`, and since when it is down.
    let mut since: [BTreeMap<i32, Duration>; 3] = Default::default();
    let mut told = BTreeMap::new();
    while !run.is_stopping() {
        let nodes = run.cluster.nodes();
        let verdicts = join_all(nodes.iter().map(|node| ask(node))).await;
        let [working, healthy, down] = &mut since;
        for (node, found) in nodes.iter().zip(&verdicts) {
            let verdict = found.as_ref().map(FindProblemsResponse::verdict);
            let said = found.as_ref().map_or("nothing".into(), problems);
            if told.insert(node.id, said.clone()).as_ref() != Some(&said) {
                machine::trace::tell(format_args!("health: {} says {said}", node.host));
            }
            note(working, node.id, matches!(verdict, Some(Verdict::Healthy | Verdict::Degraded)));
            note(healthy, node.id, verdict == Some(Verdict::Healthy));
            note(down, node.id, node.process().is_none_or(|process| process.is_paused() && node.stutters.get() == 0));
        }
        since.iter_mut().for_each(|times| times.retain(|id, _| run.cluster.node(*id).is_some()));
        report::count("verdicts on health", verdicts.iter().flatten().count());
        if since[0].len() > nodes.len() / 2 {
            recovered.made();
        }

        let is_long = |time: &Duration| machine::now() > *time + WRONG_MAX;
        let [working, healthy, down] =
            since.each_ref().map(|times| times.iter().find(|(_, time)| is_long(time)).map(|(id, _)| *id));
        let failed = failing
            .borrow()
            .iter()
            .find(|(_, (time, _))| is_long(time))
            .map(|(partition, (_, why))| (*partition, *why));
        if let Some((id, (partition, why))) = working.zip(failed) {
            let found =
                nodes.iter().zip(&verdicts).find(|(node, _)| node.id == id).and_then(|(_, found)| found.as_ref());
            let said = found.map(problems).unwrap_or_default();
            // The writer waits for three seconds, and real producers for thirty.
            if why != Failure::Refused(RequestTimedOut) || !said.contains(SLOW_DISK_SIGN) {
                let evidence = format!("writes to {TOPIC}-{partition} got {why}, and node {id} said that clients work");
                report::fail("wrong verdict", format_args!("for {WRONG_MAX:?}, {evidence}: {said}"));
            }
            report::excuse("writes time out behind a disk that the verdict calls slow");
        }
        if let Some((id, other)) = healthy.zip(down) {
            report::fail(
                "wrong verdict",
                format_args!("for {WRONG_MAX:?}, node {other} was down, and node {id} said healthy"),
            );
        }
        machine::sleep(LOOK_INTERVAL).await;
    }
}

fn note(since: &mut BTreeMap<i32, Duration>, node: i32, holds: bool) {
    if holds {
        since.entry(node).or_insert_with(machine::now);
    } else {
        since.remove(&node);
    }
}

async fn ask(node: &Node) -> Option<FindProblemsResponse> {
    let found =
        DoctorClient::new(node.admin(CALL_TIMEOUT)).find_problems(FindProblemsRequest { thorough: false }).await;
    found.ok().map(tonic::Response::into_inner)
}

fn check_healed(run: &Run, found: &FindProblemsResponse) -> Result<(), String> {
    let warnings = Vec::from_iter(found.findings.iter().filter(|finding| finding.severity() > Severity::Note));
    let is_working = matches!(found.verdict(), Verdict::Healthy | Verdict::Degraded);
    if !is_working || !warnings.iter().all(|finding| may_last(run, finding)) {
        return Err(problems(found));
    }
    warnings.iter().for_each(|finding| report::excuse(&format!("lasting warning of {}", finding.check)));
    Ok(())
}

/// Whether a warning may be true in a healed cluster, because of its past, its shape, or the other workloads.
fn may_last(run: &Run, finding: &Finding) -> bool {
    let (shape, hosts) = (&run.cluster.shape, Vec::from_iter(run.cluster.nodes().iter().map(|node| node.host)));
    let times_ms = || hosts.iter().map(|host| clocks::wall_ms(*host));
    match finding.check.as_str() {
        "clocks" => times_ms().fold(0, i64::max) - times_ms().fold(i64::MAX, i64::min) >= CLOCK_WARNING_MS,
        "open-files" => shape.limits.get("open files").is_some_and(|limit| *limit < OPEN_FILES_MIN),
        "quorum" => shape.voters() == 1 && finding.problem.contains("one voter"),
        "racks" => shape.racks > 0,
        "elections" => seam::reached().contains_key("unclean election"),
        "balance" | "crashes" | "groups" | "links" | "tiered-storage" => true,
        _ => false,
    }
}

fn problems(found: &FindProblemsResponse) -> String {
    let warnings = found.findings.iter().filter(|finding| finding.severity() > Severity::Note);
    let warnings = Vec::from_iter(warnings.map(|finding| format!("{}: {}", finding.check, finding.problem)));
    format!("{} {warnings:?}", found.verdict().name())
}

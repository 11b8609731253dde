//! Writes steadily through the plan's faults. In the finale it makes one broker sick, or gives the cluster a condition
//! that only looks like that, and checks the in-sync replicas.

use crate::clients::client::Client;
use crate::clients::configs::ResourceType;
use crate::clients::producer::Producer;
use crate::cluster::node::{Node, Port};
use crate::faults::sickness::{delay_links, slow_disks, stutter};
use crate::machine::process::Death;
use crate::machine::{self, seam, trace};
use crate::plan::shape::Configs;
use crate::report;
use crate::run::{Needs, Phase, Run, within};
use futures::future::{join_all, select};
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{DescribeTopicRequest, Partition};
use std::pin::pin;
use std::rc::Rc;
use std::slice;
use std::time::Duration;

/// The topics with their minimum ISRs. All have three replicas.
const TOPICS: [(&str, usize); 3] = [("slow-1", 1), ("slow-2", 2), ("slow-3", 3)];
const PARTITIONS: i32 = 3;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_MAX: Duration = Duration::from_secs(60);
/// The time within which a sick broker leaves, and within which it returns for a dead one.
const REACTION_MAX: Duration = Duration::from_secs(8);
/// Longer than the time for which a broker must be well, so a verdict that ends by mistake is seen.
const STEADY_TIME: Duration = Duration::from_secs(15);
const RETURN_MAX: Duration = Duration::from_secs(40);
const WHOLE_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Pauses,
    SlowDisk,
    SlowLink,
    DistantAndPausing,
    Distant,
    AllDisksSlow,
    AllPausing,
    OneStall,
}

const SICK: [Condition; 4] =
    [Condition::Pauses, Condition::SlowDisk, Condition::SlowLink, Condition::DistantAndPausing];
const NOT_SICK: [Condition; 5] =
    [Condition::Distant, Condition::Distant, Condition::AllDisksSlow, Condition::AllPausing, Condition::OneStall];

/// With shorter times the rules for dead and lagging followers would act first.
pub fn configure(configs: &mut Configs) {
    let times = [("replica.lag.time.max.ms", "2000"), ("broker.session.timeout.ms", "1500")];
    configs
        .extend(times.into_iter().chain([("replica.fetch.max.bytes", "1048576")]).map(|(k, v)| (k.into(), v.into())));
}

pub async fn play(run: Rc<Run>) {
    let client = Client::new(&run.cluster, "slow-operator");
    for (topic, min_isr) in TOPICS {
        // A fault may take a node's data at any moment, so each record needs two copies until the finale.
        let lowest = if run.plan.may_lose_data() { 2 } else { 1 };
        // The workload `health` wants a verdict that clients work while a node stays broken.
        let highest = if run.plan.lasting.is_some() && run.plan.has_workload("health") { 2 } else { 3 };
        let min_isr = min_isr.clamp(lowest, highest).to_string();
        let configs =
            [("min.insync.replicas", &*min_isr), ("highwater.durability", "sync"), ("segment.bytes", "1048576")];
        client.create_topic(topic, PARTITIONS, &configs).await;
    }
    run.prepared().await;
    let places = TOPICS.iter().flat_map(|(topic, _)| (0..PARTITIONS).map(move |number| (*topic, number)));
    let writers = join_all(places.map(|(topic, number)| write(&run, topic, number)));
    select(pin!(writers), pin!(finale(&run))).await;
}

/// Writes until it is dropped, but not while the director compares the replicas.
async fn write(run: &Run, topic: &str, number: i32) {
    let client = Client::new(&run.cluster, format_args!("writer-{topic}-{number}"));
    let mut producer = Producer::new(&client, topic, number);
    // The other topics may need a broker that stays broken.
    let needs = Needs::Partition(topic.into(), number);
    let progress =
        (topic == TOPICS[1].0).then(|| run.progress(format_args!("a write to {topic}-{number}"), needs, WRITE_MAX));
    loop {
        if run.is_stopping() {
            run.reaches(Phase::Finale).await;
        }
        let batch = producer.batch(&[(None, Some(b"steady".to_vec()))]);
        match producer.attempt(&[batch]).await[0] {
            Ok(_) => progress.iter().for_each(|progress| progress.made()),
            Err(failure) => client.retry_after(failure, "Produce").await,
        }
        // A distant follower trails only a partition that gets records more often than it can fetch.
        let is_busy = (topic, number) == (TOPICS[1].0, 0);
        let pause_ms = if is_busy { 20 } else { client.chance().between(100, 400) };
        machine::sleep(Duration::from_millis(pause_ms)).await;
    }
}

async fn finale(run: &Run) {
    run.finale().await;
    // For minutes such a broker is less fit to lead than a slow one, which then keeps its leaderships and follows nobody.
    if seam::lines_since("broker keeps crashing", Duration::ZERO).iter().any(|(host, _)| run.cluster.has_had(*host)) {
        return report::count("finales left out after repeated crashes", 1);
    }
    let mut chance = machine::stream("slow");
    let brokers = run.cluster.brokers();
    let all = within(WHOLE_MAX, "the topics were not described", async || partitions(&brokers[0]).await).await;
    let (_, chosen) = chance.choose(&all);
    let replicas = chance.some(&chosen.replicas, 3);
    let [victim, other, witness] = [0, 1, 2].map(|at| run.cluster.node(replicas[at]).expect("a replica is on a node"));
    // A new process has no relapses, and the others forget the plan's faults meanwhile.
    restart(&victim).await;
    if !run.plan.faults.is_empty() || run.plan.lasting.is_some() {
        machine::sleep(STEADY_TIME).await;
    }
    wait_until_whole(&witness, WHOLE_MAX).await;
    let client = Client::new(&run.cluster, "slow-finale");
    for (topic, min_isr) in TOPICS {
        within(WHOLE_MAX, "the minimum ISR was not set", async || {
            let configs = [("min.insync.replicas", &*min_isr.to_string())];
            client.set_configs(None, (ResourceType::Topic, topic), &configs).await
        })
        .await;
    }

    let condition = if chance.one_in(2) { *chance.choose(&SICK) } else { *chance.choose(&NOT_SICK) };
    let (round_trip, is_killed) = (Duration::from_millis(chance.between(30, 81)), chance.one_in(2));
    trace::tell(format_args!("FAULT {condition:?} on {}", victim.host));
    report::count(&format!("finales with {condition:?}"), 1);
    let checks = async {
        match SICK.contains(&condition) {
            true => check_sick(&victim, &other, &witness, is_killed).await,
            false => check_not_sick(run, condition, &victim, &witness).await,
        }
    };
    let (all, one, ms) = (run.cluster.nodes(), slice::from_ref(&victim), Duration::from_millis);
    match condition {
        Condition::Pauses => stutter(one, ms(300), checks).await,
        Condition::AllPausing => stutter(&all, ms(300), checks).await,
        Condition::SlowDisk => slow_disks(one, ms(chance.between(40, 200)), checks).await,
        Condition::AllDisksSlow => slow_disks(&all, ms(chance.between(40, 200)), checks).await,
        Condition::SlowLink => delay_links(&victim, &all, Some(Port::Replica), ms(350), checks).await,
        Condition::Distant => delay_links(&victim, &all, None, round_trip, checks).await,
        Condition::DistantAndPausing => {
            delay_links(&victim, &all, None, round_trip, stutter(one, ms(300), checks)).await
        }
        Condition::OneStall => checks.await,
    }
    trace::tell(format_args!("HEALED {condition:?}"));
    wait_until_whole(&witness, RETURN_MAX).await;
}

async fn check_sick(victim: &Rc<Node>, other: &Rc<Node>, witness: &Node, is_killed: bool) {
    let has_left = |min_isr: usize, at: &Partition| {
        let stays = |broker: &&i32| **broker != victim.id || min_isr == 3;
        at.leader != Some(victim.id) && Vec::from_iter(at.replicas.iter().filter(stays)) == Vec::from_iter(&at.isr)
    };
    let goal = format!("{} did not leave exactly the ISRs that can spare it", victim.host);
    let settled = wait_until_all(witness, REACTION_MAX, &goal, has_left).await;
    let end = machine::now() + STEADY_TIME;
    while machine::now() < end {
        machine::sleep(LOOK_INTERVAL).await;
        let found = partitions(witness).await.unwrap_or_default();
        // A preferred leader may still return, which changes no ISR.
        let has_changed = |(before, (min_isr, now)): &(&(usize, Partition), &(usize, Partition))| {
            let elections = now.leader_epoch - before.1.leader_epoch;
            !has_left(*min_isr, now) || now.partition_epoch - before.1.partition_epoch != elections
        };
        if let Some((before, now)) = settled.iter().zip(&found).find(has_changed) {
            report::fail("ISR flaps", format_args!("beside the sick {}: {before:?} became {now:?}", victim.host));
        }
    }

    let hold = other.hold_down();
    match is_killed {
        true => other.die(Death::Kill),
        false => other.process().into_iter().for_each(|process| process.request_stop()),
    }
    // With three voters, each commit now waits for the sick one.
    let goal = format!("{} did not stand in for {}", victim.host, other.host);
    let stands_in = |_, at: &Partition| at.isr.iter().filter(|broker| **broker != other.id).count() >= 2;
    wait_until_all(witness, 3 * REACTION_MAX, &goal, stands_in).await;
    drop(hold);
    let goal = format!("{} did not leave again after the return of {}", victim.host, other.host);
    wait_until_all(witness, RETURN_MAX, &goal, has_left).await;
}

async fn check_not_sick(run: &Run, condition: Condition, victim: &Rc<Node>, witness: &Node) {
    let began = machine::now();
    if let Some(process) = victim.process().filter(|_| condition == Condition::OneStall) {
        process.pause();
        machine::sleep(Duration::from_millis(machine::stream("stall").between(300, 5_000))).await;
        process.resume();
    }
    machine::sleep(STEADY_TIME).await;
    if condition == Condition::Distant {
        // The near replicas keep the high watermark ahead of it.
        restart(victim).await;
        wait_until_whole(witness, RETURN_MAX).await;
    }
    if let Some((_, line)) = seam::lines_since("slow broker", began).iter().find(|(host, _)| run.cluster.has_had(*host))
    {
        report::fail("not sick", format_args!("with {condition:?} on {}: {line}", victim.host));
    }
}

async fn restart(node: &Rc<Node>) {
    let old = node.process();
    old.into_iter().for_each(|process| process.request_stop());
    within(WHOLE_MAX, format_args!("{} did not restart", node.host), async || {
        if node.process() != old && node.is_ready() { Ok(()) } else { Err(node.state()) }
    })
    .await;
}

async fn wait_until_whole(witness: &Node, deadline: Duration) {
    wait_until_all(witness, deadline, "not all replicas were in sync", |_, at| at.isr == at.replicas).await;
}

/// `holds` gets each partition with its minimum ISR.
async fn wait_until_all(
    witness: &Node,
    deadline: Duration,
    goal: &str,
    holds: impl Fn(usize, &Partition) -> bool,
) -> Vec<(usize, Partition)> {
    within(deadline, goal, async || {
        let found = partitions(witness).await?;
        match found.iter().find(|(min_isr, at)| !holds(*min_isr, at)) {
            Some((min_isr, at)) => Err(format!("with the minimum ISR {min_isr}: {at:?}")),
            None => Ok(found),
        }
    })
    .await
}

/// Returns the partitions of this workload, each with its minimum ISR, from the node's own metadata.
async fn partitions(node: &Node) -> Result<Vec<(usize, Partition)>, String> {
    let (mut client, mut found) = (TopicsClient::new(node.admin(CALL_TIMEOUT)), Vec::new());
    for (topic, min_isr) in TOPICS {
        let described = client.describe(DescribeTopicRequest { name: topic.into(), local_only: true }).await;
        let partitions = described.map_err(|status| status.to_string())?.into_inner().partitions;
        found.extend(partitions.into_iter().map(|partition| (min_isr, partition)));
    }
    Ok(found)
}

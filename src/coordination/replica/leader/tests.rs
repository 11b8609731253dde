//! Golden scripts of `event -> effects`, one on each line. Broker 1 leads. Times are in milliseconds, and
//! `lag_time_max` is 2000.

use super::*;
use crate::error::PartitionError;
use crate::partition::state::parked::{Parked, ReplyReceiver};
use highwater_platform::clock;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

mod high_watermark;
mod membership;
mod pace;
mod slow_brokers;

#[derive(Default)]
struct Cluster {
    epochs: BTreeMap<BrokerId, BrokerEpoch>,
    inactive: BTreeSet<BrokerId>,
    seen: BTreeMap<BrokerId, Instant>,
    slow: Vec<BrokerId>,
}

impl Peers for Cluster {
    fn registered(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.epochs.get(&broker).copied()
    }
    fn active(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.registered(broker).filter(|_| !self.inactive.contains(&broker))
    }
    fn last_seen(&self, broker: BrokerId) -> Option<Instant> {
        self.seen.get(&broker).copied()
    }
    fn is_slow(&self, broker: BrokerId) -> bool {
        self.slow.contains(&broker)
    }
    fn will_stay(&self, broker: BrokerId) -> bool {
        self.active(broker).is_some()
    }
}

fn brokers(list: &str) -> Vec<BrokerId> {
    list.split(',').map(|b| BrokerId(b.parse().unwrap())).collect()
}

fn image(isr: Vec<BrokerId>, partition_epoch: i32) -> PartitionImage {
    PartitionImage {
        replicas: brokers("1,2,3"),
        isr,
        elr: Vec::new(),
        leader: Some(BrokerId(1)),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(partition_epoch),
        unclean_epoch: None,
        reassignment: None,
    }
}

struct Scene {
    leader: LeaderState,
    parked: Parked,
    waiting: Vec<(i64, ReplyReceiver)>,
    cluster: Cluster,
    now: Instant,
    partition_epoch: i32,
    proposed: Option<PartitionEpoch>,
    min_isr: usize,
}

impl Scene {
    /// `isr 1,2,3 min 2 end 10 hw 8`
    fn begin(words: &[&str]) -> Scene {
        let now = clock::now();
        let end = Offset(words[5].parse().unwrap());
        let min_isr = words[3].parse().unwrap();
        let cluster = Cluster {
            epochs: brokers("1,2,3").into_iter().map(|b| (b, BrokerEpoch(100))).collect(),
            ..Cluster::default()
        };
        let (leader, _) = LeaderState::begin(
            LeadershipStart {
                id: TopicPartition::new(TopicId::default(), 0),
                me: BrokerId(1),
                image: &image(brokers(words[1]), 1),
                min_isr,
                ends: Ends { log: end, counted: end },
                high_watermark: Offset(words[7].parse().unwrap()),
                lag_max: Duration::from_millis(2_000),
            },
            now,
        );
        Scene {
            leader,
            parked: Parked::default(),
            waiting: Vec::new(),
            cluster,
            now,
            partition_epoch: 1,
            proposed: None,
            min_isr,
        }
    }

    fn event(&mut self, words: &[&str]) -> Effects {
        let number = |at: usize| words[at].parse::<i64>().unwrap();
        let broker = |at: usize| BrokerId(words[at].parse().unwrap());
        match words[0] {
            // Appends without a flush, and the reply waits. `produce 10 of 1024` appends ten records of 1 MiB.
            "produce" => {
                let end = Offset(self.leader.ends.log.0 + number(1));
                let kib = words.get(3).map_or(0, |kib| kib.parse::<usize>().unwrap());
                let bytes = usize::try_from(number(1)).unwrap() * (kib << 10);
                let effects = self.leader.on_append(Ends { log: end, ..self.leader.ends }, bytes, self.now);
                self.waiting.push((end.0, self.parked.park(end)));
                effects
            }
            "flush" => self.leader.on_own_ends(Ends { counted: self.leader.ends.log, ..self.leader.ends }),
            "fetch" => {
                let broker_epoch = BrokerEpoch(words.get(3).map_or(100, |e| e.parse().unwrap()));
                let fetch = FollowerFetch {
                    broker: broker(1),
                    broker_epoch,
                    end: Offset(number(2)),
                    log_start: Offset::ZERO,
                    clean_end: Offset::ZERO,
                };
                self.leader.on_follower_fetch(fetch, self.now, &self.cluster)
            }
            "seen" => {
                self.cluster.seen.insert(broker(1), self.now);
                Effects::default()
            }
            "inactive" => {
                self.cluster.inactive.insert(broker(1));
                Effects::default()
            }
            "active" => {
                self.cluster.inactive.remove(&broker(1));
                Effects::default()
            }
            "slow" => {
                self.cluster.slow = words.get(1).map_or(Vec::new(), |list| brokers(list));
                Effects::default()
            }
            "wait" => {
                self.now += Duration::from_millis(u64::try_from(number(1)).unwrap());
                Effects::default()
            }
            "tick" => self.leader.on_tick(self.now, &self.cluster),
            "image" => {
                self.partition_epoch += 1;
                let image = image(brokers(words[1]), self.partition_epoch);
                self.leader.on_image_change(&image, self.min_isr, self.now)
            }
            "answer" => {
                let outcome = match words[1] {
                    "accepted" => ProposalOutcome::Accepted,
                    "stale" => ProposalOutcome::Stale,
                    "refused" => ProposalOutcome::Refused,
                    "unknown" => ProposalOutcome::Unknown,
                    other => panic!("{other}?"),
                };
                self.leader.on_proposal_outcome(self.proposed.unwrap(), outcome, self.now)
            }
            other => panic!("{other}?"),
        }
    }

    /// Returns the delay of each timed follower and that of its peers, as `3: 300/2`.
    fn timings(&mut self) -> String {
        let mut said = Vec::new();
        self.leader.take_timings(self.now, &self.cluster, |broker, timings| {
            let ms = |delay: Duration| (delay.as_secs_f64() * 1e3).round();
            let delays = timings.own.usual().zip(timings.peers.usual());
            said.extend(delays.map(|(own, peers)| format!("{broker}: {}/{}", ms(own), ms(peers))));
            said.extend(timings.is_catching_up.then(|| format!("{broker} catches up")));
        });
        said.join(", ")
    }

    fn shown(&mut self, effects: &Effects) -> String {
        let mut said = Vec::new();
        if let Some(high_watermark) = effects.high_watermark {
            said.push(format!("hw {high_watermark}"));
            let mut released = Vec::new();
            self.parked.release(high_watermark, &mut released);
            released.into_iter().for_each(|(reply, acknowledged)| reply.send(Ok(acknowledged)).unwrap());
        }
        if effects.fail_parked {
            said.push("below-min".into());
            let failed = self.parked.take_all();
            failed.into_iter().for_each(|r| r.send(Err(PartitionError::NotHosted)).unwrap());
        }
        self.waiting.retain_mut(|(end, reply)| match reply.try_recv() {
            Ok(outcome) => {
                said.push(format!("{} {end}", if outcome.is_ok() { "ack" } else { "fail" }));
                false
            }
            Err(_) => true,
        });
        if let Some(proposal) = &effects.propose {
            self.proposed = Some(proposal.partition_epoch);
            let isr: Vec<String> = proposal.isr.iter().map(|(b, _)| b.to_string()).collect();
            said.push(format!("propose {}", isr.join(",")));
        }
        said.join(" ")
    }
}

fn play(script: &str) {
    let mut lines = script.lines().map(str::trim).filter(|l| !l.is_empty());
    let first: Vec<&str> = lines.next().unwrap().split_whitespace().collect();
    let mut stage = Scene::begin(&first);
    for (number, line) in lines.enumerate() {
        let (event, expected) = line.split_once("->").unwrap_or((line, ""));
        if event.trim() == "pace" {
            assert_eq!(format!("{:?}", stage.leader.pace(stage.now)), expected.trim(), "line {}: {line}", number + 1);
            continue;
        }
        if event.trim() == "timings" {
            assert_eq!(stage.timings(), expected.trim(), "line {}: {line}", number + 1);
            continue;
        }
        let effects = stage.event(&event.split_whitespace().collect::<Vec<_>>());
        assert_eq!(stage.shown(&effects), expected.trim(), "line {}: {line}", number + 1);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Append(u8),
    Flush,
    Fetch(bool, u8),
    Tick(u16),
    Image(Option<u8>),
    Answer(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (1u8..5).prop_map(Step::Append),
        Just(Step::Flush),
        (any::<bool>(), 0u8..4).prop_map(|(who, more)| Step::Fetch(who, more)),
        (0u16..1500).prop_map(Step::Tick),
        proptest::option::of(0u8..4).prop_map(Step::Image),
        (0u8..4).prop_map(Step::Answer),
    ]
}

proptest! {
    /// Invariants 2 and 3: the high watermark never goes back, and never rises above the durable end of any member of
    /// the maximal ISR. The test determines that ISR from outside: it covers every ISR that is committed or may still
    /// be.
    #[test]
    fn the_high_watermark_never_lies(min in 1usize..4, steps in proptest::collection::vec(step(), 1..120)) {
        let line = format!("isr 1,2,3 min {min} end 0 hw 0");
        let mut stage = Scene::begin(&line.split_whitespace().collect::<Vec<_>>());
        let mut durable: BTreeMap<BrokerId, Offset> = brokers("1,2,3").into_iter().map(|b| (b, Offset::ZERO)).collect();
        let mut committed = brokers("1,2,3");
        // Proposals that the controller may still commit, all under the present partition epoch.
        let mut possible: Vec<Vec<BrokerId>> = Vec::new();
        for step in steps {
            let before = stage.leader.high_watermark;
            let effects = match step {
                Step::Append(count) => stage.event(&["produce", &count.to_string()]),
                Step::Flush => {
                    durable.insert(BrokerId(1), stage.leader.ends.log);
                    stage.event(&["flush"])
                }
                Step::Fetch(second, more) => {
                    let who = BrokerId(if second { 2 } else { 3 });
                    let end = Offset(durable[&who].0 + i64::from(more)).min(stage.leader.ends.log);
                    durable.insert(who, end);
                    stage.event(&["fetch", &who.to_string(), &end.to_string()])
                }
                Step::Tick(ms) => {
                    stage.event(&["wait", &ms.to_string()]);
                    stage.event(&["tick"])
                }
                // The controller commits a possible proposal, or fences a follower.
                Step::Image(which) => {
                    let next = match which.map(usize::from) {
                        Some(at) if at < possible.len() => possible[at].clone(),
                        _ => committed.iter().copied().filter(|b| *b != BrokerId(3)).collect(),
                    };
                    possible.clear();
                    committed = next;
                    let list: Vec<String> = committed.iter().map(ToString::to_string).collect();
                    stage.event(&["image", &list.join(",")])
                }
                Step::Answer(_) if stage.proposed.is_none() => Effects::default(),
                Step::Answer(which) => {
                    let unknown = stage.leader.pending.as_ref().is_some_and(|p| p.unknown);
                    let words = ["accepted", "stale", "refused", "unknown"];
                    // A refusal of the only attempt is final.
                    if which == 2
                        && !unknown
                        && stage.leader.pending.as_ref()
                            .is_some_and(|p| p.stage == super::isr::ProposalStage::InFlight)
                    {
                        possible.clear();
                    }
                    stage.event(&["answer", words[usize::from(which)]])
                }
            };
            if let Some(proposal) = &effects.propose {
                stage.proposed = Some(proposal.partition_epoch);
                possible.push(proposal.isr.iter().map(|(b, _)| *b).collect());
            }
            let after = stage.leader.high_watermark;
            prop_assert!(after >= before, "the high watermark fell");
            if after > before {
                prop_assert!(committed.len() >= min);
                for member in committed.iter().chain(possible.iter().flatten()) {
                    prop_assert!(after <= durable[member], "{member} holds less than {after}");
                }
            }
        }
    }
}

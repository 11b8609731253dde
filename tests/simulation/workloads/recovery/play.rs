//! The course of the workload: one or two disasters, each under load and with its checks.

use super::disaster::Disaster;
use super::ledger::{Contact, Ledger};
use super::operator;
use crate::checks;
use crate::clients::client::{Client, CoordinatorKind};
use crate::clients::reader::{LATEST, Reader};
use crate::clients::transactional::{Protocol, TransactionalId, TransactionalProducer};
use crate::cluster::Cluster;
use crate::cluster::clocks;
use crate::machine;
use crate::report::{self, fail};
use crate::run::{Run, within};
use crate::workloads::hold;
use chaos_checker::chance::Random;
use futures::future::join_all;
use highwater_proto::admin::{PartitionVerdict, RecoveryReport};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Each topic with its partitions and its minimum ISR.
const TOPICS: [(&str, i32, &str); 2] = [("recovery", 3, "2"), ("recovery-strict", 1, "3")];
const TRANSACTIONS_TOPIC: &str = "recovery-transactions";
const GROUP: &str = "recovery-group";
const STEP_MAX: Duration = Duration::from_secs(60);

struct Story {
    run: Rc<Run>,
    client: Rc<Client>,
    ledgers: Vec<Ledger>,
    transactional_id: Rc<TransactionalId>,
}

pub async fn play(run: Rc<Run>) {
    let (mut chance, client) = (machine::stream("recovery"), Client::new(&run.cluster, "recovery-checker"));
    run.prepared().await;
    run.finale().await;

    let mut ledgers = Vec::new();
    for (topic, partitions, min_isr) in TOPICS {
        client.create_topic(topic, partitions, &[("min.insync.replicas", min_isr)]).await;
        let writer = |partition| Client::new(&run.cluster, format_args!("{topic}-writer-{partition}"));
        ledgers.extend((0..partitions).map(|partition| Ledger::new(writer(partition), topic, partition)));
    }
    client.create_topic(TRANSACTIONS_TOPIC, 1, &[]).await;

    // No timeout ends the open transaction in the recovery's place.
    let transactional_id = TransactionalId::new("recovery".into(), Duration::from_secs(900), &run.plan);
    let (story, mut token) = (Story { run, client, ledgers, transactional_id }, String::new());
    for round in 0..*chance.choose(&[1, 1, 2]) {
        token = story.lose_and_recover(round, &token, &mut chance).await;
    }
}

impl Story {
    /// Returns the token of the recovery. `earlier` is that of the one before.
    async fn lose_and_recover(&self, round: usize, earlier: &str, chance: &mut Random) -> String {
        let (run, cluster) = (&self.run, &self.run.cluster);
        let (cluster_id, voters) =
            within(STEP_MAX, "the voters did not settle", async || voters_of(cluster).await).await;
        // A checkpoint in the bucket would show that the other side runs, and the command would refuse.
        let disaster = Disaster::choose(cluster, cluster_id, &voters, !run.plan.has_workload("tier"), chance);
        let disaster = Rc::new(disaster);
        let watch = tokio::task::spawn_local(disaster.clone().watch_blank_nodes());
        let (survivors, lost) = (&disaster.survivors, disaster.lost_ids());
        operator::expect_refusal(&survivors[0], &lost, "").await;
        let open = self.transact(b"open").await;

        let (has_struck, is_over) = (Cell::new(false), Cell::new(false));
        let (report, _, ()) = futures::join!(
            async {
                self.client.pause(200, 2_000).await;
                disaster.strike(chance).await;
                has_struck.set(true);
                operator::expect_refusal(&survivors[0], &lost[1..], "").await;
                operator::expect_refusal(&survivors[0], &[&lost[..], &[survivors[0].id]].concat(), "").await;
                operator::expect_refusal(&survivors[0], &lost, "0123456789abcdef").await;
                let operators = (0..chance.between(1, 3)).map(|number| {
                    let client = Client::new(cluster, format_args!("recoverer-{round}-{number}"));
                    operator::recover(client, survivors, &lost, earlier)
                });
                let (mut reports, ()) = futures::join!(join_all(operators), disaster.disturb(chance));
                if reports.iter().any(|report| *report != reports[0]) {
                    fail("two recoveries", format_args!("the operators have got {reports:?}"));
                }
                disaster.heal().await;
                is_over.set(true);
                reports.remove(0)
            },
            join_all(self.ledgers.iter().map(|ledger| ledger.write(|_| is_over.get()))),
            self.commit_offsets(&has_struck),
        );
        drop(open);
        report::count("recoveries", 1);
        let hosts = Vec::from_iter(voters.iter().filter_map(|id| cluster.node(*id)).map(|node| node.host));
        let lead_ms = clocks::lead_range_ms(&hosts, machine::now()).1.max(0);
        let contact = Contact { at_ms: report.last_contact_ms.unwrap_or(0), lead_ms };
        join_all(self.ledgers.iter().map(|ledger| ledger.judge(verdict(&report, ledger), contact))).await;

        disaster.bring_back(chance).await;
        checks::ready(cluster).await;
        operator::open_lost_partitions(&survivors[0], &report).await;
        hold::release(&survivors[0]).await;
        self.check_offset().await;
        let writing = join_all(self.ledgers.iter().map(|ledger| ledger.write(|acked| acked >= 3)));
        if tokio::time::timeout(STEP_MAX, writing).await.is_err() {
            fail("no progress", "some partition takes no writes, although all nodes are back");
        }
        self.check_transactions().await;
        within(STEP_MAX, "the former voters did not get their votes back", async || {
            let (_, now) = voters_of(cluster).await?;
            // A broker that stood in keeps its vote if that makes the number odd.
            if now.is_superset(&voters) && now.len() <= voters.len() | 1 {
                Ok(())
            } else {
                Err(format!("{now:?} vote, instead of {voters:?}"))
            }
        })
        .await;
        checks::agreement(cluster).await;
        join_all(self.ledgers.iter().map(Ledger::check_all)).await;
        watch.abort();
        report.token
    }

    /// Ends before the recovery, because a later commit could name a record that is lost.
    async fn commit_offsets(&self, has_struck: &Cell<bool>) {
        let ledger = &self.ledgers[0];
        while !has_struck.get() {
            let commit = async {
                let coordinator = self.client.find_coordinator(CoordinatorKind::Group, GROUP).await?;
                self.client.commit_offset(coordinator, GROUP, ledger.topic, ledger.acked_end()).await
            };
            match commit.await {
                Ok(()) => self.client.pause(50, 300).await,
                Err(failure) => self.client.retry_after(failure, "OffsetCommit").await,
            }
        }
    }

    /// A group whose offset lay beyond the end of the log would skip the records that are written there next.
    async fn check_offset(&self) {
        let topic = self.ledgers[0].topic;
        let fetch = async || self.client.fetch_offset(GROUP, topic).await.map_err(|failure| failure.to_string());
        let offset = within(STEP_MAX, "the group did not tell its offset", fetch).await;
        let end = Reader::new(&self.client, topic, 0, 0).offset_at(LATEST).await;
        if offset > end {
            fail("offset beyond the log", format_args!("{GROUP} has offset {offset}, and {topic}-0 ends at {end}"));
        }
    }

    /// Begins a transaction with one record.
    async fn transact(&self, value: &[u8]) -> TransactionalProducer {
        let protocol = *self.client.chance().choose(&[Protocol::Classic, Protocol::Kip890]);
        let producer =
            TransactionalProducer::start(&self.run.cluster, &self.transactional_id, protocol, TRANSACTIONS_TOPIC).await;
        let sending = async {
            producer.begin().await?;
            producer.add([0]).await?;
            producer.send(0, &[vec![(None, Some(value.to_vec()))]], |_, _| {}).await
        };
        sending.await.unwrap_or_else(|refusal| fail("needless refusal", refusal.text));
        producer
    }

    /// The transaction that was open is aborted without help, and its id can be used again.
    async fn check_transactions(&self) {
        let mut reader = Reader::new(&self.client, TRANSACTIONS_TOPIC, 0, 0);
        let end = reader.offset_at(LATEST).await;
        reader.is_read_committed = true;
        within(STEP_MAX, "the open transaction was not aborted", async || match reader.offset_at(LATEST).await {
            stable if stable < end => Err(format!("the last stable offset is {stable}")),
            _ => Ok(()),
        })
        .await;
        self.transact(b"committed")
            .await
            .end(true)
            .await
            .unwrap_or_else(|refusal| fail("needless refusal", refusal.text));
        let values = Vec::from_iter(reader.read_to(end + 1).await.into_iter().filter_map(|record| record.value));
        if values.iter().any(|value| value == b"open") {
            fail("aborted read", "a transaction that was open at the disaster is committed");
        }
    }
}

fn verdict<'a>(report: &'a RecoveryReport, ledger: &Ledger) -> &'a PartitionVerdict {
    let topic = report.topics.iter().find(|topic| topic.name == ledger.topic);
    let found = topic.and_then(|topic| topic.partitions.iter().find(|one| one.partition == ledger.partition));
    found.unwrap_or_else(|| fail("false verdict", format_args!("none for {}-{}", ledger.topic, ledger.partition)))
}

/// Returns the cluster's id and its voters. Fails while a wiped node waits for the vote of its old directory,
/// because a recovery would rightly count that node as lost, although it survives.
pub async fn voters_of(cluster: &Cluster) -> Result<(String, BTreeSet<i32>), String> {
    let view = cluster.describe().await.ok_or("no node is ready")?;
    let directories = |node| view.quorum.iter().filter(|member| member.node == node).count();
    if let Some(old) = view.quorum.iter().find(|member| member.voter && directories(member.node) > 1) {
        return Err(format!("node {} has a second directory", old.node));
    }
    Ok((view.cluster_id, view.quorum.iter().filter(|member| member.voter).map(|member| member.node).collect()))
}

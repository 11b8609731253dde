//! Gives one command after another, and looks at the topic after each.

use super::ledger::log_id;
use super::model::{Change, MARK, Model, SETTING};
use super::purge::{Purge, Purges};
use super::retention::Retention;
use super::traffic::{PARTITIONS_MAX, Traffic};
use crate::machine;
use crate::report;
use crate::run::{Run, within};
use crate::workloads::churn;
use crate::workloads::commands::sender::{Outcome, Sender};
use crate::workloads::commands::view::{View, stores_purges};
use highwater_proto::admin::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicRequest, DeleteTopicRequest, DescribeTopicResponse,
};
use highwater_proto::rpc;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "topics-changing";
/// The values of configs begin here, far above the length of a run.
const FIRST_VALUE: u64 = 1_000_000_000;
/// The time in which open commands arrive in a healed cluster.
const ARRIVAL_MAX: Duration = Duration::from_secs(3);
const REMOVAL_MAX: Duration = Duration::from_secs(120);

struct Operator {
    run: Rc<Run>,
    sender: Sender,
    traffic: Rc<Traffic>,
    model: Model,
    purges: Purges,
    /// The topic in the last view.
    topic: Option<DescribeTopicResponse>,
}

pub async fn play(run: Rc<Run>) {
    let retention = Retention::create(&run).await;
    let churn = churn::prepare(&run, "topics").await;
    run.prepared().await;
    let (sender, traffic) = (Sender::new(&run, "topics"), Traffic::new(&run, TOPIC));
    let (model, purges) = Default::default();
    let operator = Operator { run: run.clone(), sender, traffic, model, purges, topic: None };
    futures::join!(operator.play(), retention.play(&run), churn);
}

impl Operator {
    async fn play(mut self) {
        let clients = self.traffic.start(PARTITIONS_MAX);
        let (pause_ms, lifetime) = *self.sender.chance.choose(&[(300, 20), (1_000, 8), (1_000, 30), (2_000, 4)]);
        for value in FIRST_VALUE.. {
            if self.run.is_stopping() {
                break;
            }
            match (self.topic.is_some(), self.sender.chance.between(0, 10)) {
                (false, 0) => self.delete().await,
                (false, _) | (true, 0) => self.create(value).await,
                _ if self.sender.chance.one_in(lifetime) => self.delete().await,
                (true, 1 | 2) => self.grow().await,
                (true, 3 | 4) => self.configure(value).await,
                _ => self.purge().await,
            }
            self.sender.pause(pause_ms).await;
        }
        clients.await;
        machine::sleep(ARRIVAL_MAX).await;
        self.verify(Change::Use, &Outcome::<()> { responses: Vec::new(), refusals: Vec::new(), open: 0 }).await;
        for (topic, partition) in self.topic.iter().flat_map(|topic| topic.partitions.iter().map(move |at| (topic, at)))
        {
            let id = log_id(topic, partition.partition);
            self.purges.check_start(id, self.traffic.read_back(id).await);
        }
        within(REMOVAL_MAX, "the disks did not lose the deleted topics", async || {
            let view = View::take(&self.run.cluster, &mut self.sender.chance, Some(TOPIC)).await;
            view.compare_disks(&self.run.cluster, TOPIC)
        })
        .await;
    }

    async fn create(&mut self, mark: u64) {
        let partitions = self.sender.chance.between(1, 3) as i32;
        let configs = [(MARK.into(), mark.to_string()), ("min.insync.replicas".into(), "2".into())].into();
        let (name, replication_factor) = (TOPIC.into(), Some(3));
        let request = CreateTopicRequest {
            name,
            partitions: Some(partitions),
            replication_factor,
            configs,
            validate_only: false,
        };
        let outcome = self.sender.send(rpc::topics::CREATE, request).await;
        self.verify(Change::Create { mark, partitions }, &outcome).await;
        if let ([created], 0, Some(topic)) = (&outcome.responses[..], outcome.open, &self.topic)
            && topic.configs.get(MARK) == Some(&mark.to_string())
            && topic.id != created.id
        {
            report::fail(
                "false success",
                format_args!("{created:?} is reported, but the topic has the id {}", topic.id),
            );
        }
    }

    async fn delete(&mut self) {
        let outcome = self.sender.send(rpc::topics::DELETE, DeleteTopicRequest { name: TOPIC.into() }).await;
        self.verify(Change::Delete, &outcome).await;
    }

    async fn grow(&mut self) {
        let count = self.sender.chance.between(2, PARTITIONS_MAX as u64 + 1) as i32;
        let request = CreatePartitionsRequest { topic: TOPIC.into(), count, validate_only: false };
        let outcome = self.sender.send(rpc::topics::CREATE_PARTITIONS, request).await;
        self.verify(Change::Grow(count), &outcome).await;
    }

    async fn configure(&mut self, value: u64) {
        let segment_bytes = self.sender.chance.choose(&["1024", "4096", "1048576"]).to_string();
        let set = [(SETTING.into(), value.to_string()), ("internal.segment.bytes".into(), segment_bytes)].into();
        let request = AlterConfigsRequest { topic: Some(TOPIC.into()), set, ..Default::default() };
        let outcome = self.sender.send(rpc::configs::ALTER, request).await;
        self.verify(Change::Configure(value), &outcome).await;
    }

    async fn purge(&mut self) {
        let Some(before) = self.topic.clone() else { return };
        let is_stored = stores_purges(&self.run.cluster).await;
        let purge = Purge::choose(&before, is_stored, &mut self.traffic.ledger.borrow_mut(), &mut self.sender.chance);
        let outcome = self.sender.send(rpc::topics::PURGE, purge.request.clone()).await;
        self.look(Change::Use, &outcome).await;
        let same = self.topic.as_ref().filter(|topic| topic.id == before.id);
        self.purges.note(&purge, &outcome, same, &mut self.traffic.ledger.borrow_mut());
        self.check_starts();
    }

    async fn verify<R>(&mut self, change: Change, outcome: &Outcome<R>) {
        self.look(change, outcome).await;
        self.check_starts();
    }

    async fn look<R>(&mut self, change: Change, outcome: &Outcome<R>) {
        let after = View::take(&self.run.cluster, &mut self.sender.chance, Some(TOPIC)).await.topics.remove(TOPIC);
        self.model.check(self.topic.as_ref(), change, outcome, after.as_ref());
        self.topic = after;
    }

    fn check_starts(&self) {
        let Some(topic) = &self.topic else { return };
        for partition in &topic.partitions {
            let id = log_id(topic, partition.partition);
            partition.offsets.into_iter().for_each(|offsets| self.purges.check_start(id, offsets.log_start));
        }
    }
}

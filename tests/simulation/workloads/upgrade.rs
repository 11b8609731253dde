//! An operator upgrades nodes, rolls them back, tries a new feature and finalizes, while the faults come. The cluster
//! has begun at the older release.

use crate::checks;
use crate::clients::client::Client;
use crate::cluster::node::{Node, TOO_OLD_SIGN};
use crate::machine;
use crate::machine::process::Death;
use crate::report::{self, fail};
use crate::run::{Phase, Run, within};
use highwater_client::messages::text;
use highwater_metadata::levels::Level;
use highwater_proto::admin::upgrade_client::UpgradeClient;
use highwater_proto::admin::{DescribeUpgradeRequest, FinalizeUpgradeRequest};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const STEP_MAX: Duration = Duration::from_secs(60);
const BROKER_RESOURCE: i8 = 4;

pub(super) struct Operator {
    run: Rc<Run>,
    client: Rc<Client>,
    has_asked_to_finalize: Cell<bool>,
    /// Some node has shown the new level.
    is_finalized: Cell<bool>,
}

pub async fn play(run: Rc<Run>) {
    let operator = Operator::new(&run);
    run.prepared().await;
    futures::join!(operator.work(), operator.watch());
    within(STEP_MAX, "a node of the older release did not start", async || {
        operator.upgrade_waiting_nodes();
        let is_starting = |node: &Rc<Node>| (node.is_older.get() || node.runs_older.get()) && !node.is_ready();
        run.cluster
            .nodes()
            .into_iter()
            .find(is_starting)
            .map_or(Ok(()), |node| Err(format!("{} is {}", node.host, node.state())))
    })
    .await;
    // A recovery finalizes by itself.
    if !run.plan.has_workload("recovery") {
        run.finale().await;
        operator.finish().await;
    }
}

impl Operator {
    pub(super) fn new(run: &Rc<Run>) -> Operator {
        let (client, (has_asked_to_finalize, is_finalized)) =
            (Client::new(&run.cluster, "upgrader"), Default::default());
        Operator { run: run.clone(), client, has_asked_to_finalize, is_finalized }
    }

    async fn work(&self) {
        let pause_max_ms = *self.client.chance().choose(&[500, 2_000]);
        while self.run.phase() == Phase::Faults {
            let (mut nodes, step) = (self.run.cluster.nodes(), self.client.chance().between(0, 10));
            let any = self.client.chance().choose(&nodes).clone();
            nodes.retain(|node| node.is_older.get());
            match nodes.first() {
                _ if step == 0 => self.restart(&any, true),
                _ if step == 1 => drop(self.use_new_feature().await),
                Some(older) if step < 9 => self.restart(older, false),
                _ => drop(futures::join!(self.finalize(&any), self.interrupt())),
            }
            self.client.pause(0, pause_max_ms).await;
        }
    }

    /// Now and then rolls a node back within the milliseconds that finalizing takes.
    async fn interrupt(&self) {
        if !self.client.chance().one_in(4) {
            let longest_ms = 3 + (self.run.plan.shape.latency_us * 12 + self.run.plan.shape.sync_us * 8) / 1_000;
            self.client.pause(0, longest_ms).await;
            let node = self.client.chance().choose(&self.run.cluster.nodes()).clone();
            node.is_older.set(true);
            node.die(Death::Kill);
        }
    }

    pub(super) fn restart(&self, node: &Node, is_older: bool) {
        self.client.tell(format_args!("{} {}", if is_older { "rolls back" } else { "upgrades" }, node.host));
        report::count(if is_older { "nodes rolled back" } else { "nodes upgraded" }, 1);
        node.is_older.set(is_older);
        node.process().into_iter().for_each(|process| process.request_stop());
    }

    /// An older release on an empty disk has no format to refuse. It waits to join, and asks for the upgrade.
    fn upgrade_waiting_nodes(&self) {
        let is_waiting = |node: &Rc<Node>| node.is_older.get() && node.state().contains(TOO_OLD_SIGN);
        self.run.cluster.nodes().into_iter().filter(is_waiting).for_each(|node| self.restart(&node, false));
    }

    pub(super) async fn finalize(&self, node: &Node) -> Result<(), String> {
        self.has_asked_to_finalize.set(true);
        let status = UpgradeClient::new(node.admin(CALL_TIMEOUT)).finalize(FinalizeUpgradeRequest {}).await;
        let level = status.map(|status| status.get_ref().level).map_err(|status| status.message().to_string());
        self.client.tell(format_args!("has asked {} to finalize: {level:?}", node.host));
        level.map(|level| self.note_level(level))
    }

    /// Sets a config that needs the new level. Returns the refusal.
    async fn use_new_feature(&self) -> Result<(), String> {
        let config =
            AlterableConfig::default().with_name(text("highwater.slow.follower.min.ms")).with_value(Some(text("26")));
        let resource = AlterConfigsResource::default().with_resource_type(BROKER_RESOURCE);
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
        let response = self.client.call_any(1, &request, CALL_TIMEOUT).await.map_err(|failure| failure.to_string())?;
        let response = &response.responses[0];
        if response.error_code != 0 {
            return Err(format!("{:?}", response.error_message));
        }
        self.note_finalized();
        Ok(())
    }

    fn note_level(&self, level: i32) {
        if Level::of_field(level) > Level::OLDEST {
            self.note_finalized();
        }
    }

    fn note_finalized(&self) {
        if !self.has_asked_to_finalize.get() {
            fail("level rose by itself", "the new level is in force, and nobody has finalized");
        }
        report::count("upgrades finalized", usize::from(!self.is_finalized.replace(true)));
    }

    /// Checks that no older release serves once any node has shown the new level.
    async fn watch(&self) {
        while !self.run.is_stopping() {
            let nodes = self.run.cluster.nodes();
            if let Some(older) =
                nodes.iter().find(|node| self.is_finalized.get() && node.runs_older.get() && node.is_ready())
            {
                fail("older release serves", format_args!("{} is ready, and the upgrade is finalized", older.host));
            }
            self.upgrade_waiting_nodes();
            let node = self.client.chance().choose(&nodes).clone();
            self.look_at(&node).await;
            self.client.pause(50, 300).await;
        }
    }

    async fn look_at(&self, node: &Node) {
        let status = UpgradeClient::new(node.admin(CALL_TIMEOUT)).describe(DescribeUpgradeRequest {}).await;
        status.into_iter().for_each(|status| self.note_level(status.get_ref().level));
    }

    /// An upgrade that is not finalized can be undone on all nodes, whatever has happened. It can then be completed.
    async fn finish(&self) {
        let cluster = &self.run.cluster;
        self.look_at(&cluster.nodes()[0]).await;
        if !self.is_finalized.get() {
            self.client.disconnect();
            let refusal = self.use_new_feature().await.err().unwrap_or_default();
            if !refusal.contains("highwater cluster upgrade finalize") {
                fail("feature not refused", format_args!("a config of the new level got {refusal:?}"));
            }
            self.roll(true).await;
            report::count("clusters rolled back", 1);
        }
        self.roll(false).await;
        within(STEP_MAX, "the upgrade was not finalized", async || self.finalize(&cluster.nodes()[0]).await).await;
        within(STEP_MAX, "the new feature did not work", async || self.use_new_feature().await).await;
        checks::agreement(cluster).await;
    }

    pub(super) async fn roll(&self, is_older: bool) {
        for node in self.run.cluster.nodes().iter().filter(|node| node.runs_older.get() != is_older) {
            self.restart(node, is_older);
            within(STEP_MAX, format_args!("{} did not change its release", node.host), async || {
                if node.is_older.get() != is_older {
                    fail("rollback refused", format_args!("on {}, although the upgrade is not finalized", node.host));
                }
                if node.runs_older.get() == is_older && node.is_ready() { Ok(()) } else { Err(node.state()) }
            })
            .await;
        }
        machine::trace::tell("all nodes run one release");
    }
}

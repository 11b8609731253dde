//! The workloads by name.

use crate::plan::Plan;
use crate::plan::shape::Configs;
use crate::run::Run;
use futures::future::LocalBoxFuture;
use std::rc::Rc;

pub struct Workload {
    name: &'static str,
    /// Sets the broker configs of the first cluster that the workload needs.
    pub configure: fn(&mut Configs),
    pub play: fn(Rc<Run>) -> LocalBoxFuture<'static, ()>,
}

const ALL: &[Workload] = &[
    Workload { name: "plain", configure: |_| {}, play: |run| Box::pin(super::plain::play(run)) },
    Workload { name: "tier", configure: super::tier::configure, play: |run| Box::pin(super::tier::play(run)) },
    Workload { name: "topics", configure: |_| {}, play: |run| Box::pin(super::topics::play(run)) },
    Workload { name: "operator", configure: |_| {}, play: |run| Box::pin(super::operator::play(run)) },
    Workload {
        name: "balancer",
        configure: super::balancer::configure,
        play: |run| Box::pin(super::balancer::play(run)),
    },
    Workload { name: "groups", configure: super::groups::configure, play: |run| Box::pin(super::groups::play(run)) },
    Workload { name: "queue", configure: super::queue::configure, play: |run| Box::pin(super::queue::play(run)) },
    Workload {
        name: "transactions",
        configure: super::transactions::configure,
        play: |run| Box::pin(super::transactions::play(run)),
    },
    Workload { name: "table", configure: super::table::configure, play: |run| Box::pin(super::table::play(run)) },
    Workload { name: "health", configure: |_| {}, play: |run| Box::pin(super::health::play(run)) },
    Workload { name: "link", configure: super::link::configure, play: |run| Box::pin(super::link::play(run)) },
    Workload { name: "recovery", configure: |_| {}, play: |run| Box::pin(super::recovery::play(run)) },
    Workload { name: "unclean", configure: |_| {}, play: |run| Box::pin(super::unclean::play(run)) },
    Workload { name: "upgrade", configure: |_| {}, play: |run| Box::pin(super::upgrade::play(run)) },
    Workload { name: "schemas", configure: super::schemas::configure, play: |run| Box::pin(super::schemas::play(run)) },
    Workload { name: "delays", configure: |_| {}, play: |run| Box::pin(super::delays::play(run)) },
    Workload { name: "jobs", configure: super::queue::configure, play: |run| Box::pin(super::jobs::play(run)) },
    Workload {
        name: "streams",
        configure: super::groups::configure,
        play: |run| Box::pin(super::groups::play_streams(run)),
    },
    Workload { name: "expiry", configure: super::expiry::configure, play: |run| Box::pin(super::expiry::play(run)) },
    Workload { name: "slow", configure: super::slow::configure, play: |run| Box::pin(super::slow::play(run)) },
    Workload { name: "acls", configure: super::acls::configure, play: |run| Box::pin(super::acls::play(run)) },
    Workload {
        name: "crossing",
        configure: super::crossing::configure,
        play: |run| Box::pin(super::crossing::play(run)),
    },
];

pub fn names() -> Vec<&'static str> {
    ALL.iter().map(|workload| workload.name).collect()
}

pub fn of(plan: &Plan) -> impl Iterator<Item = &'static Workload> {
    plan.workloads.iter().filter_map(|name| ALL.iter().find(|workload| workload.name == name))
}

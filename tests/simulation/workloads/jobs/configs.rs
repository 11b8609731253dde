//! An operator who changes the group's configs while its fetches wait.
//!
//! A request without a response may arrive at any later time. So the order is turned on once, and off once after that.

use super::state::{JOBS, Jobs};
use crate::clients::client::Client;
use crate::clients::configs::ResourceType;
use crate::machine::now_ms;
use crate::report;
use crate::run::Phase;
use std::collections::BTreeSet;
use std::rc::Rc;

pub const ORDER: &str = "highwater.share.order";
/// The limits that no check depends on, each with its values.
pub const LIMITS: [(&str, [&str; 2]); 2] =
    [("highwater.share.deferred.max", ["100000", "10"]), ("share.partition.max.record.locks", ["2000", "12"])];

pub async fn change(jobs: Rc<Jobs>, turns_order_on: bool, turns_order_off: bool) {
    let (client, span_ms) = (Client::new(&jobs.run.cluster, "jobs-configurer"), jobs.run.plan.seconds * 1_000);
    if turns_order_on {
        client.pause(0, span_ms / 2).await;
        jobs.ledger.borrow_mut().is_ordered_late = true;
        turn_order_on(&jobs, &client).await;
    }
    let mut off_at_ms = turns_order_off.then(|| now_ms() + client.chance().between(span_ms / 4, span_ms) as u32);
    while jobs.run.phase() == Phase::Faults {
        let (name, values) = *client.chance().choose(&LIMITS);
        let mut config = (name, *client.chance().choose(&values));
        if off_at_ms.take_if(|at_ms| *at_ms <= now_ms()).is_some() {
            jobs.ledger.borrow_mut().ordered_until_ms = Some(now_ms());
            config = (ORDER, "none");
        }
        let outcome = client.set_configs(None, (ResourceType::Group, JOBS), &[config]).await;
        client.tell(format_args!("sets {config:?}: {outcome:?}"));
        client.pause(500, 5_000).await;
    }
}

/// Sets the order through each broker, because a broker responds once it has applied the change itself.
async fn turn_order_on(jobs: &Jobs, client: &Client) {
    let mut confirmed = BTreeSet::new();
    while let Some(broker) = client.cluster.brokers().iter().map(|node| node.id).find(|id| !confirmed.contains(id)) {
        if jobs.run.is_stopping() {
            return;
        }
        // The client learns the brokers' addresses with the leader.
        let _known_or_not = client.leader(JOBS, 0).await;
        match client.set_configs(Some(broker), (ResourceType::Group, JOBS), &[(ORDER, "key")]).await {
            Ok(()) => _ = confirmed.insert(broker),
            Err(_) => client.pause(100, 500).await,
        }
    }
    let mut ledger = jobs.ledger.borrow_mut();
    ledger.ordered_from = Some(ledger.values);
    client.tell(format_args!("has turned the order on, from value {} on", ledger.values));
    report::count("orders turned on late", 1);
}

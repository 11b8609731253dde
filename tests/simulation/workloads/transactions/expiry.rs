//! Plays runs in which transactional ids or the states of producers expire within seconds.
//!
//! The producers themselves judge whether an id has gone too early.

use super::shared::Shared;
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::slow_proxy;
use crate::clients::transactional::{Protocol, TransactionalId};
use crate::cluster::clocks;
use crate::run::{Phase, within};
use crate::{machine, report};
use highwater_client::messages::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeTransactionsRequest;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The time in which a healthy coordinator removes an id that is due.
const REMOVAL_MAX: Duration = Duration::from_secs(15);
/// A run does not wait for a longer skew of the clocks.
const AWAITED_SKEW_MAX: Duration = Duration::from_secs(10);

/// Returns the protocols that the producers may speak. A classic producer keeps its sequences from one transaction to
/// the next, so a log that has forgotten it would take a late copy of its batch for a new one.
pub fn protocols(shared: &Shared) -> &'static [Protocol] {
    match shared.run.plan.shape.configs.contains_key("producer.id.expiration.ms") {
        true => &[Protocol::Kip890],
        false => &[Protocol::Classic, Protocol::Classic, Protocol::Kip890],
    }
}

/// Lets a producer be idle for about as long as its id lives.
pub async fn rest_now_and_then(shared: &Shared, id: &TransactionalId, client: &Client) {
    if let Some(expiration) =
        id.expiration.filter(|_| shared.run.phase() == Phase::Faults && client.chance().one_in(12))
    {
        let percent = client.chance().between(60, 140) as u32;
        machine::sleep(expiration * percent / 100).await;
    }
}

/// Waits until the coordinators have forgotten all ids. The producers must have ended.
pub async fn await_all(shared: &Shared, client: &Client) {
    for (name, started_at) in shared.ids.take() {
        let Some(expiration) = TransactionalId::new(name.clone(), shared.timeout, &shared.run.plan).expiration else {
            return;
        };
        // An id's record has the time of day of its last use, and no coordinator can know that its clock was ahead.
        let skew = clocks::skew_max(&client.cluster, started_at);
        let deadline = slow_proxy::DELAY_MAX + shared.timeout + expiration + skew + REMOVAL_MAX;
        if is_gone(client, &name).await.is_ok() || skew <= AWAITED_SKEW_MAX {
            within(deadline, format_args!("the id {name} did not expire"), async || is_gone(client, &name).await).await;
            report::count("transactional ids expired in the end", 1);
        } else {
            report::excuse("id dated by a wrong clock");
        }
    }
}

async fn is_gone(client: &Client, name: &str) -> Result<(), String> {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![text(name).into()]);
    let describe = async {
        client
            .call(client.find_coordinator(CoordinatorKind::Transaction, name).await?, 0, &request, REQUEST_TIMEOUT)
            .await
    };
    let found = describe.await.map_err(|failure| failure.to_string())?.transaction_states.remove(0);
    match check(found.error_code) {
        Err(Failure::Refused(ResponseError::TransactionalIdNotFound)) => Ok(()),
        _ => Err(format!("{found:?}")),
    }
}

//! DescribeTransactions and ListTransactions (KIP-664), for the ids that this broker coordinates.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::{text, topic_name};
use crate::repeated::first_of_each;
use crate::throttle::{Meter, charged};
use futures::stream::{self, StreamExt};
use highwater_group::consumer::regex::Pattern;
use highwater_platform::{clock, threads};
use highwater_transaction::messages::{self, code_of};
use highwater_transaction::types::{Description, State, by_topic};
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest, ListTransactionsResponse,
    TransactionalId,
};
use std::collections::BTreeSet;

/// States that Kafka has a name for, and that no transaction has here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The most ids of one request that wait for their records to be committed at the same time.
const WAITING_MAX: usize = 1_000;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeTransactionsRequest>,
) -> DescribeTransactionsResponse {
    let ids = first_of_each(request.transactional_ids, Clone::clone);
    let rows = stream::iter(ids).map(|id| describe_one(context, id)).buffered(WAITING_MAX);
    DescribeTransactionsResponse::default().with_transaction_states(rows.collect().await)
}

async fn describe_one(context: &RequestContext, id: TransactionalId) -> TransactionState {
    let row = TransactionState::default().with_transactional_id(id);
    let found = match context.services.transactions.describe(&row.transactional_id).await {
        Ok(found) => found,
        Err(error) => return row.with_error_code(code_of(error).code()),
    };
    let topic = |(name, numbers)| TopicData::default().with_topic(topic_name(name)).with_partitions(numbers);
    row.with_transaction_state(text(found.state.name()))
        .with_transaction_timeout_ms(found.timeout_ms)
        .with_transaction_start_time_ms(found.start_ms)
        .with_producer_id(found.producer.id.0.into())
        .with_producer_epoch(found.producer.epoch.0)
        .with_topics(by_topic(&found.partitions).map(topic).collect())
}

pub(crate) async fn list(
    context: &RequestContext,
    Authorized { request, scope }: Authorized<ListTransactionsRequest>,
) -> ListTransactionsResponse {
    let mut response = ListTransactionsResponse::default().with_unknown_state_filters(request.state_filters.clone());
    response
        .unknown_state_filters
        .retain(|name| State::named(name).is_none() && !UNUSED_STATES.contains(&name.as_str()));
    let (searches, meter) = (context.services.state.transaction_searches.clone(), Meter::of(context));
    let permit = if context.is_replica_listener { None } else { searches.acquire_owned().await.ok() };
    let compile = move || {
        let is_wanted = charged(meter.as_ref(), || filter(request, clock::wall_ms()))?;
        Some(move |found: &Description| {
            // The filter owns the permit, because a search goes on after its client has gone.
            let _permit = &permit;
            charged(meter.as_ref(), || is_wanted(found))
        })
    };
    let Ok(Some(is_wanted)) = threads::spawn_blocking(compile).await else {
        return response.with_error_code(Code::InvalidRegularExpression.code());
    };
    // The pattern never runs over a hidden id, because its time would tell something about that id.
    let is_wanted = move |found: &Description| scope.sees(&found.transactional_id) && is_wanted(found);
    let (found, searched) = match context.services.transactions.list(is_wanted).await {
        Ok(listed) => listed,
        Err(error) => return response.with_error_code(code_of(error).code()),
    };
    if context.is_replica_listener {
        messages::set_searched(&mut response, &searched);
    }
    let row = |found: Description| {
        Listed::default()
            .with_transactional_id(text(&found.transactional_id).into())
            .with_producer_id(found.producer.id.0.into())
            .with_transaction_state(text(found.state.name()))
    };
    response.with_transaction_states(found.into_iter().map(row).collect())
}

/// Returns the test for the request's filters; `None` if its pattern is invalid.
fn filter(request: ListTransactionsRequest, now_ms: i64) -> Option<impl Fn(&Description) -> bool> {
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|pattern| Pattern::new(&pattern)).transpose().ok()?;
    let states: BTreeSet<String> = request.state_filters.iter().map(ToString::to_string).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let duration_ms = request.duration_filter;
    Some(move |found: &Description| {
        (states.is_empty() || states.contains(found.state.name()))
            && (producers.is_empty() || producers.contains(&found.producer.id.0))
            && (duration_ms < 0 || now_ms.saturating_sub(found.start_ms) > duration_ms)
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(&found.transactional_id))
    })
}

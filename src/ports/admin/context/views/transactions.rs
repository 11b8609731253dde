//! Turns transactions into the messages of the admin API.

use highwater_ids::BrokerId;
use highwater_proto::admin::*;
use highwater_transaction::hanging;
use highwater_transaction::types::{Description, Listing, State};
use prost::Message;
use tonic::Status;

/// Size limit of one list, well below that of a message: some 100,000 transactional ids.
const LIST_BYTES_MAX: usize = 8 << 20;

pub(crate) struct Filter {
    states: Vec<State>,
    older_than_ms: Option<u64>,
}

impl Filter {
    pub(crate) fn of(request: &ListTransactionsRequest) -> Result<Filter, Status> {
        let state = |name: &String| {
            State::ALL.into_iter().find(|state| state.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
                let names = State::ALL.map(State::name).join(", ");
                Status::invalid_argument(format!("'{name}' is not a state of a transaction; use one of {names}"))
            })
        };
        let states = request.states.iter().map(state).collect::<Result<_, _>>()?;
        Ok(Filter { states, older_than_ms: request.older_than_ms })
    }

    fn admits(&self, found: &Description, now_ms: i64) -> bool {
        (self.states.is_empty() || self.states.contains(&found.state))
            && self.older_than_ms.is_none_or(|least| open_ms(found, now_ms).is_some_and(|open| open >= least))
    }
}

/// Returns the age of an unfinished transaction. It is zero if the coordinator's clock is ahead of this node's.
fn open_ms(found: &Description, now_ms: i64) -> Option<u64> {
    let is_open = found.state.is_unfinished() && found.start_ms >= 0;
    is_open.then(|| u64::try_from(now_ms.saturating_sub(found.start_ms)).unwrap_or(0))
}

pub(crate) fn list(listing: &Listing, filter: &Filter, now_ms: i64) -> ListTransactionsResponse {
    let silent_brokers = listing.unanswered.iter().map(|broker| broker.0).collect();
    let mut response = ListTransactionsResponse { silent_brokers, complete: listing.is_complete, ..Default::default() };
    let mut bytes = 0;
    for found in listing.transactions.iter().filter(|found| filter.admits(found, now_ms)) {
        let summary = summary(found, now_ms);
        bytes += summary.encoded_len();
        match bytes <= LIST_BYTES_MAX {
            true => response.transactions.push(summary),
            false => response.unlisted += 1,
        }
    }
    response
}

pub(crate) fn describe(found: &Description, now_ms: i64) -> DescribeTransactionResponse {
    let names = found.partitions.iter();
    let partitions =
        names.map(|name| TransactionPartition { topic: name.topic.to_string(), partition: name.partition });
    DescribeTransactionResponse { transaction: Some(summary(found, now_ms)), partitions: partitions.collect() }
}

fn summary(found: &Description, now_ms: i64) -> TransactionSummary {
    TransactionSummary {
        transactional_id: found.transactional_id.clone(),
        state: found.state.name().to_string(),
        coordinator: found.coordinator.0,
        producer_id: found.producer.id.0,
        producer_epoch: found.producer.epoch.0.into(),
        timeout_ms: found.timeout_ms,
        open_ms: open_ms(found, now_ms),
    }
}

pub(crate) fn report(report: &hanging::Report, leader: BrokerId) -> FindHangingResponse {
    let failure = report.unsearched.first().map(|first| SearchFailure {
        broker: leader.0,
        reason: format!(
            "the broker does not serve {} of the partitions that it leads, such as {}-{}; try again, or read the \
             broker's log",
            report.unsearched.len(),
            first.topic,
            first.partition
        ),
    });
    FindHangingResponse {
        transactions: report.hanging.iter().map(|found| hanging(found, leader)).collect(),
        failures: failure.into_iter().collect(),
        partitions_without_leader: 0,
    }
}

pub(crate) fn hanging(found: &hanging::HangingTransaction, leader: BrokerId) -> HangingTransaction {
    HangingTransaction {
        topic: found.topic.to_string(),
        partition: found.partition.partition,
        start_offset: found.first_offset.0,
        producer_id: found.producer.0,
        producer_epoch: found.producer_epoch.0.into(),
        last_timestamp_ms: found.last_timestamp_ms,
        leader: leader.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_transaction::types::Producer;

    fn found(id: &str, state: State, start_ms: i64) -> Description {
        let (transactional_id, coordinator, producer) = (id.to_string(), BrokerId(1), Producer::new(1, 0));
        Description { transactional_id, coordinator, producer, state, timeout_ms: 1, start_ms, partitions: Vec::new() }
    }

    fn listed(transactions: Vec<Description>, older_than_ms: Option<u64>) -> ListTransactionsResponse {
        list(&Listing { transactions, ..Listing::default() }, &Filter { states: Vec::new(), older_than_ms }, 100)
    }

    #[test]
    fn only_unfinished_transactions_have_an_age() {
        let all = vec![
            found("a", State::CompleteCommit, 10),
            found("b", State::PrepareAbort, 10),
            found("c", State::Ongoing, 110),
        ];
        let ages = |least| listed(all.clone(), least).transactions.iter().map(|one| one.open_ms).collect::<Vec<_>>();
        assert_eq!(ages(None), [None, Some(90), Some(0)]);
        assert_eq!(ages(Some(50)), [Some(90)]);
    }

    #[test]
    fn a_long_list_is_cut_and_says_so() {
        let response = listed(vec![found(&"x".repeat(30_000), State::Empty, -1); 600], None);
        assert!(response.encoded_len() < crate::context::nodes::RESPONSE_BYTES_MAX);
        assert_eq!(response.transactions.len() + response.unlisted as usize, 600);
    }
}

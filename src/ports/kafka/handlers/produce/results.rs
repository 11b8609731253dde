//! A produce after its appends: the wait for the in-sync replicas, and the outcome.

use super::entry::{Entry, RequestedTopic};
use super::failure::{Failure, Unverified};
use super::response::response;
use crate::context::RequestContext;
use crate::endpoints::ListenerRef;
use crate::error_counts::count_codes;
use crate::outcome::{CloseReason, Outcome};
use crate::refusals;
use crate::reply::HandlerTiming;
use highwater_ids::*;
use highwater_platform::clock;
use highwater_replica::error::PartitionError;
use highwater_replica::request::{AppendOutcome, HighWatermarkWait};
use highwater_telemetry::refusals::cause::Cause;
use highwater_telemetry::traffic::requests::{Api, ResponseErrors};
use highwater_wire::codec::Header;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

#[derive(Default)]
pub(crate) struct ProduceResults {
    pub topics: Vec<RequestedTopic>,
    pub entries: Vec<Entry<AppendOutcome>>,
    /// The size of the batches that were handed to partitions.
    pub bytes: usize,
    /// The place and the leadership of each final refusal that rests on the state of a log.
    pub unproven: Vec<(usize, TopicPartition, LeaderEpoch)>,
    pub timing: HandlerTiming,
}

impl ProduceResults {
    pub(crate) fn must_wait(&self) -> bool {
        let mut appended = self.entries.iter().flat_map(|entry| &entry.outcome);
        appended.any(|outcome| outcome.wait.is_some()) || !self.unproven.is_empty()
    }

    /// Waits until the high watermark of each partition has passed its records, or until the timeout.
    pub(crate) async fn wait_for_replicas(&mut self, context: &RequestContext, begun: Instant, timeout: Duration) {
        let services = &context.services;
        let is_synced = |id, end| services.local_partitions.get(id).is_none_or(|partition| partition.has_synced(end));
        self.wait(begun, timeout, is_synced).await;
        let now = Instant::now();
        services.state.catch_up.note_ack(self.bytes, now - begun, now.into_std());
    }

    /// `is_synced` tells whether the leader's own disk has a log up to an offset, and so which stage is to blame for a
    /// wait that failed.
    async fn wait(&mut self, begun: Instant, timeout: Duration, is_synced: impl Fn(TopicPartition, Offset) -> bool) {
        let (timing, deadline, mut has_timed_out) = (&mut self.timing, begun + timeout, false);
        for entry in &mut self.entries {
            let Ok(outcome) = &mut entry.outcome else { continue };
            let Some(HighWatermarkWait(wait)) = outcome.wait.take() else { continue };
            let end = outcome.appended.end_offset;
            if wait.is_empty() && !has_timed_out {
                timing.partition = entry.id;
            }
            match timeout_at(deadline, wait).await {
                Ok(Ok(Ok(acknowledged))) => {
                    // The leader's disk begins after the followers' fetches. The stages count its time first.
                    let synced_at = acknowledged.sync_time.map(|time| begun.into_std() + time);
                    timing.synced_at = timing.synced_at.max(synced_at);
                    continue;
                }
                Ok(Ok(Err(error))) => entry.outcome = Err(error.into()),
                // The partition has left this broker, so nothing here can answer any more.
                Ok(Err(_)) => entry.outcome = Err(PartitionError::NotHosted.into()),
                Err(_) => (entry.outcome, has_timed_out) = (Err(Failure::TimedOut), true),
            }
            if entry.id.is_some_and(|id| !is_synced(id, end)) {
                timing.synced_at = Some(clock::now());
            }
        }
    }

    /// Sends the producer on, unless this broker proves that it still leads. The log of a deposed leader lacks the
    /// batches and markers that went to its successor.
    pub(crate) async fn withdraw_refusals_if_deposed(&mut self, context: &RequestContext) {
        if self.unproven.is_empty() {
            return;
        }
        let proof = &context.services.leadership;
        let is_current = Box::pin(proof.catch_up()).await;
        for (place, ..) in self.unproven.iter().filter(|(_, id, epoch)| !(is_current && proof.is_shown(*id, *epoch))) {
            self.entries[*place].outcome = Err(Failure::MaybeDeposed);
        }
    }

    pub(crate) fn respond(self, context: &RequestContext, header: &Header) -> Outcome {
        self.report_refusal(context, false);
        // The leader may have moved meanwhile, so hints come from the newest image.
        let image = context.services.quorum.image();
        let response = response(self.topics, self.entries, context.version, &image, ListenerRef::of(context));
        count_codes(context.api(), &response);
        Outcome::reply(header, &response).with_timing(self.timing)
    }

    /// Reports the first refused batch. A producer that `wants_no_response` never retries, so every failure counts.
    pub(crate) fn report_refusal(&self, context: &RequestContext, wants_no_response: bool) {
        let refused = self.entries.iter().enumerate().find_map(|(place, entry)| {
            let failure = entry.outcome.as_ref().err().filter(|_| !context.is_replica_listener)?;
            let (cause, advice) = match (failure, refusals::verdict_on_code(failure.code())) {
                (Failure::TopicDenied | Failure::TransactionDenied, _) => return None,
                (_, Some(verdict @ (Cause::Unsupported, _))) => verdict,
                _ if wants_no_response => (Cause::Records, "with acks=0 the producer does not learn of this loss"),
                (Failure::Unverified(Unverified::NoTransactionalId), _) | (_, Some(_)) => (Cause::Records, ""),
                (_, None) => return None,
            };
            Some((place, failure, cause, advice))
        });
        let Some((place, failure, cause, advice)) = refused else { return };
        let (entry, image) = (&self.entries[place], context.services.quorum.image());
        let mut topics = self.topics.iter().flat_map(|topic| std::iter::repeat_n(topic, topic.entry_count));
        let topic = match (entry.id.and_then(|id| image.topic(id.topic)), topics.nth(place)) {
            (Some(known), _) => known.name.clone(),
            (None, Some(asked)) if asked.name.is_empty() => asked.id.to_string(),
            (None, asked) => asked.map_or_else(String::new, |asked| asked.name.to_string()),
        };
        refusals::note(context, cause, format_args!("a batch for {topic}-{}: {failure}", entry.index), advice);
    }

    /// Returns the outcome for a producer that wants no responses. After a failure the connection is closed, because
    /// only that tells the producer to look for the leader again.
    pub(crate) fn unacknowledged(self) -> Outcome {
        let failures = || self.entries.iter().filter_map(|entry| entry.outcome.as_ref().err());
        let mut errors = ResponseErrors::of(Api::PRODUCE);
        failures().for_each(|failure| errors.add(failure.code().code()));
        let reason = failures().next().map(|failure| CloseReason::Unacknowledged(failure.to_string()));
        reason.map_or(Outcome::Silence, Outcome::Close)
    }
}

#[cfg(test)]
mod tests {
    use super::super::response::tests::{entries, moved, stored};
    use super::*;
    use highwater_replica::request::Acknowledged;
    use tokio::sync::oneshot;

    fn results(outcomes: Vec<Result<AppendOutcome, Failure>>) -> ProduceResults {
        ProduceResults { entries: entries(outcomes), ..ProduceResults::default() }
    }

    #[tokio::test]
    async fn each_wait_ends_in_its_own_way_and_the_deadline_is_shared() {
        let (passed, passes) = oneshot::channel();
        let (failed, fails) = oneshot::channel();
        let (_kept, never) = oneshot::channel();
        let (gone, lost) = oneshot::channel();
        drop(gone);
        passed.send(Ok(Acknowledged::default())).unwrap();
        assert!(failed.send(Err(PartitionError::NotEnoughReplicasAfterAppend)).is_ok());
        let mut results =
            results([passes, fails, never, lost].map(|wait| stored(Some(HighWatermarkWait(wait)))).into());
        assert!(results.must_wait());
        results.wait(Instant::now(), Duration::ZERO, |_, _| true).await;
        assert_eq!((results.timing.partition.map(|id| id.partition), results.timing.synced_at), (Some(2), None));
        assert!(!results.must_wait());
        let codes: Vec<i16> = results
            .entries
            .iter()
            .map(|entry| entry.outcome.as_ref().map_or_else(|e| e.code().code(), |_| 0))
            .collect();
        assert_eq!(codes, [0, 20, 7, 6]);
    }

    #[test]
    fn with_acks_0_success_has_no_answer_and_failure_closes() {
        assert!(matches!(results(vec![stored(None)]).unacknowledged(), Outcome::Silence));
        assert!(matches!(results(vec![stored(None), Err(moved())]).unacknowledged(), Outcome::Close(_)));
    }
}

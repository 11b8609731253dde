//! Sends openraft's stream of AppendEntries requests to one follower.
//!
//! openraft purges no entry that a stream may still send. So a stream ends if the follower is late or stays behind, and
//! a slow disk there cannot make the leader's log grow. A late call goes on in a task of its own, and its response serves
//! the next stream. Otherwise no large call would ever succeed on a thin link:
//!
//! ```text
//! entries 5–9   ─→ sent ── a second: the stream ends ── … ──→ the follower holds 9
//! next stream   ─→ waits for the call under way ─→ reads entries 5–12 ─→ "it holds 9"
//! entries 10–12 ─→ sent
//! ```
//!
//! Nothing waits long for a heartbeat, which is any request without entries. A follower that hears nothing for a while
//! campaigns, so the next heartbeat must go out even if its disk holds up the last one.

use super::client::{CallError, Caller};
use super::types::{AppendResult, LogId, RaftTypes, Vote};
use futures::{Stream, StreamExt};
use highwater_platform::clock;
use openraft::raft::{AppendEntriesRequest, AppendError as Refusal};
use std::time::Duration;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::timeout as within;

type Request = AppendEntriesRequest<RaftTypes>;

/// Heartbeats that may wait for an answer; above this none is sent. Enough for a round trip of half a second.
const HEARTBEATS_MAX: usize = 8;
/// The wait for the heartbeat at the end of a stream. An answer that comes later is left to the next heartbeat.
const HEARTBEAT_PATIENCE: Duration = Duration::from_millis(10);
/// The wait for a call with entries, and for a stream to reach the committed entries.
const ENTRIES_PATIENCE: Duration = Duration::from_secs(1);

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    #[error("the follower has not answered yet")]
    Late,
    #[error("the call ended early: {0}")]
    Ended(#[from] JoinError),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The calls of one leader to one follower. Bound: one call with entries, and [`HEARTBEATS_MAX`] without. Dropping this
/// struct cancels the calls.
pub(crate) struct Appends {
    caller: Caller,
    entries: Option<EntriesCall>,
    /// The outcome of the last call with entries, until a request has used it.
    outcome: Option<(RequestSpan, AppendResult)>,
    /// The vote of the last call with entries, if that call failed.
    failed: Option<Vote>,
    heartbeats: JoinSet<Heartbeat>,
    /// Counts the heartbeats that were sent.
    sent: u64,
}

/// The outcome of a heartbeat.
struct Heartbeat {
    number: u64,
    asked: RequestSpan,
    answer: Result<AppendResult, CallError>,
}

struct EntriesCall {
    asked: RequestSpan,
    task: JoinHandle<Result<AppendResult, CallError>>,
}

impl Drop for EntriesCall {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Appends {
    pub(crate) fn new(caller: Caller) -> Appends {
        Appends { caller, entries: None, outcome: None, failed: None, heartbeats: JoinSet::new(), sent: 0 }
    }

    /// Returns once the follower can take entries. It may be down for long, and no try should read the log meanwhile.
    pub(crate) async fn open(&mut self) -> Result<(), AppendError> {
        self.finish_call().await?;
        if let Some(vote) = self.failed {
            let empty = Request { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
            let _any_answer =
                within(ENTRIES_PATIENCE, self.caller.append(&empty)?).await.map_err(|_| AppendError::Late)??;
            self.failed = None;
        }
        Ok(())
    }

    /// Sends the requests in order. The stream ends unless the follower has taken a whole request.
    pub(crate) fn stream(
        &mut self,
        requests: impl Stream<Item = Request> + Unpin + Send,
    ) -> impl Stream<Item = Result<AppendResult, AppendError>> + Send {
        futures::stream::unfold(Some((self, requests.fuse(), clock::now())), async |state| {
            let (appends, mut requests, mut caught_up) = state?;
            let mut request = requests.next().await?;
            let answer = loop {
                if request.last_log_id() >= request.leader_commit {
                    caught_up = clock::now();
                } else if clock::now() > caught_up + ENTRIES_PATIENCE {
                    break Err(AppendError::Late);
                }
                if !request.entries.is_empty() {
                    break appends.send_entries(&request).await;
                }
                let newer = async {
                    let newer = requests.next().await;
                    if newer.is_none() {
                        tokio::time::sleep(HEARTBEAT_PATIENCE).await;
                    }
                    newer
                };
                let newer = tokio::select! {
                    biased;
                    answer = appends.heartbeat(&request) => break answer,
                    newer = newer => newer,
                };
                let Some(newer) = newer else { break Err(AppendError::Late) };
                request = newer;
            };
            let is_taken = matches!(answer, Ok(Ok(held)) if held == RequestSpan::of(&request).last);
            Some((answer, is_taken.then_some((appends, requests, caught_up))))
        })
    }

    /// The call goes on if this future is dropped.
    async fn heartbeat(&mut self, request: &Request) -> Result<AppendResult, AppendError> {
        let (asked, number) = (RequestSpan::of(request), self.sent + 1);
        if self.heartbeats.len() < HEARTBEATS_MAX {
            let call = self.caller.append(request)?;
            self.heartbeats.spawn(async move { Heartbeat { number, asked, answer: call.await } });
            self.sent = number;
        }
        while let Some(ended) = self.heartbeats.join_next().await {
            let earlier = ended?;
            let answer = earlier.answer?;
            // A conflict with an earlier heartbeat says nothing, because the follower's log may have grown since.
            if matches!(answer, Err(Refusal::Conflict { .. })) && earlier.number != number {
                continue;
            }
            if let Some(answer) = earlier.asked.answers(answer, &asked) {
                return Ok(answer);
            }
        }
        Err(AppendError::Late)
    }

    async fn send_entries(&mut self, request: &Request) -> Result<AppendResult, AppendError> {
        // The answer to the entries will tell more than those to earlier heartbeats.
        while self.heartbeats.try_join_next().is_some() {}
        let asked = RequestSpan::of(request);
        loop {
            if let Some(answer) = self.outcome.take().and_then(|(earlier, answer)| earlier.answers(answer, &asked)) {
                return Ok(answer);
            }
            self.entries = Some(EntriesCall { asked, task: tokio::spawn(self.caller.append(request)?) });
            self.finish_call().await?;
        }
    }

    /// Waits for the call with entries, if one is under way, and keeps its outcome.
    async fn finish_call(&mut self) -> Result<(), AppendError> {
        let Some(call) = &mut self.entries else { return Ok(()) };
        let ended = within(ENTRIES_PATIENCE, &mut call.task).await.map_err(|_| AppendError::Late)?;
        let asked = call.asked;
        self.entries = None;
        let answer = ended?.inspect_err(|_| self.failed = Some(asked.vote))?;
        self.outcome = Some((asked, answer));
        Ok(())
    }
}

/// The part of a request that its answer is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RequestSpan {
    vote: Vote,
    prev: Option<LogId>,
    /// The last entry sent; `prev` if there is none.
    last: Option<LogId>,
}

impl RequestSpan {
    fn of(request: &Request) -> RequestSpan {
        RequestSpan { vote: request.vote, prev: request.prev_log_id, last: request.last_log_id() }
    }

    /// Derives the answer to a `later` request of the same leader from the answer to this request. Returns `None` if it
    /// does not follow.
    ///
    /// A leader only appends to its log, so a follower that holds one of its entries holds all before it. A snapshot
    /// that came in between ends behind `prev`, so it outdates no conflict that is passed on.
    fn answers(&self, answer: AppendResult, later: &RequestSpan) -> Option<AppendResult> {
        if self.vote != later.vote {
            return None;
        }
        match answer {
            Err(Refusal::HigherVote(_)) => Some(answer),
            Err(Refusal::Conflict { .. }) => (self.prev == later.prev).then_some(answer),
            Ok(held) => (held > later.prev || held >= later.last || self == later).then_some(Ok(held.min(later.last))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::{LeaderId, RaftNodeId};
    use super::*;

    fn log(index: u64) -> Option<LogId> {
        (index > 0).then(|| LogId::new(LeaderId { term: 1, node_id: RaftNodeId::from(1) }, index))
    }

    fn asked(prev: u64, last: u64) -> RequestSpan {
        RequestSpan { vote: Vote::new_committed(1, RaftNodeId::from(1)), prev: log(prev), last: log(last) }
    }

    #[test]
    fn an_earlier_answer_serves_the_request_that_repeats_it() {
        let holds = |index| Ok(log(index));
        let says = |answer, prev, last| asked(4, 9).answers(answer, &asked(prev, last));
        assert_eq!(says(holds(9), 4, 9), Some(holds(9)));
        assert_eq!(says(holds(9), 4, 12), Some(holds(9)), "newer entries were not sent yet");
        assert_eq!(says(holds(9), 4, 7), Some(holds(7)), "covered");
        assert_eq!(says(holds(9), 9, 12), None, "that it holds entry 9 is known; the rest has to be sent");
        assert_eq!(says(holds(6), 4, 9), Some(holds(6)));
        let conflict = || Err(Refusal::Conflict { log_id: log(4).unwrap(), hint: None });
        assert_eq!(says(conflict(), 4, 12), Some(conflict()));
        assert_eq!(says(conflict(), 2, 12), None, "another place is probed by now");
        assert_eq!(asked(9, 9).answers(holds(9), &asked(9, 9)), Some(holds(9)), "a heartbeat");
        assert_eq!(asked(0, 0).answers(holds(0), &asked(0, 0)), Some(holds(0)), "before the first entry");
    }

    #[test]
    fn a_newer_leader_ends_every_request_of_this_one() {
        let newer = Vote::new_committed(2, RaftNodeId::from(3));
        let outvoted = || Err(Refusal::HigherVote(newer));
        assert_eq!(asked(4, 9).answers(outvoted(), &asked(20, 30)), Some(outvoted()));
        let other_term = RequestSpan { vote: newer, ..asked(4, 9) };
        assert_eq!(asked(4, 9).answers(Ok(log(9)), &other_term), None);
    }
}

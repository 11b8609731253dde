//! AppendEntries calls that run longer than openraft waits for them.
//!
//! openraft gives up on a call after one heartbeat interval (50 ms) and then sends the same entries again, with newer
//! ones behind them. Over a link with a longer round trip, or to a slower disk, no call would ever succeed. So each
//! call runs in a task of its own, and its answer serves the newer request that openraft has made meanwhile:
//!
//! ```text
//! entries 5–9   ─→ sent ── 50 ms: openraft gives up ── … ──→ the follower holds 9
//! entries 5–12  ─→ waits for the call under way ───────────→ PartialSuccess(9)
//! entries 10–12 ─→ sent
//! ```
//!
//! Heartbeats wait neither for each other nor for entries: a follower that hears nothing for a while campaigns.
//!
//! openraft's request only names the entries that the follower may lack. A new leader names half of its log, although
//! most followers lack only the last entry. So the first call sends only that one, and each conflict reaches further back.

use super::client::{CallError, Caller};
use super::log_reader::LogReader;
use super::types::{CodecError, LogId, RaftNodeId, RaftTypes, Vote};
use futures::FutureExt;
use openraft::error::PayloadTooLarge;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use std::time::Duration;
use tokio::task::{JoinError, JoinHandle, JoinSet};

type Request = AppendEntriesRequest<RaftTypes>;
type Answer = AppendEntriesResponse<RaftNodeId>;

/// Heartbeats that may wait for an answer; above this none is sent. Enough for a round trip of half a second.
const HEARTBEATS_MAX: usize = 8;
/// The wait for a heartbeat's answer. It is short, because openraft sends nothing else meanwhile. An answer that comes
/// later is left to the next heartbeat.
const HEARTBEAT_PATIENCE: Duration = Duration::from_millis(10);

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    #[error("the follower has not answered yet")]
    Late,
    #[error("the log no longer holds the entries")]
    Gone,
    #[error("the call ended early: {0}")]
    Ended(#[from] JoinError),
    #[error("the entries are too large for one message")]
    TooLarge(Box<PayloadTooLarge>),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The calls of one leader to one follower. Bound: one call with entries, and [`HEARTBEATS_MAX`] without. Dropping this
/// struct cancels the calls.
pub(crate) struct Appends {
    log: LogReader,
    /// A call begins at most this many entries before the end of openraft's request.
    reach: u64,
    entries: Option<EntriesCall>,
    heartbeats: JoinSet<Heartbeat>,
    /// Counts the heartbeats that were sent.
    sent: u64,
}

/// The outcome of a heartbeat.
struct Heartbeat {
    number: u64,
    asked: RequestSpan,
    answer: Result<Answer, CallError>,
}

struct EntriesCall {
    asked: RequestSpan,
    /// The entry behind which openraft's request began. The call itself may begin later.
    wanted_prev: Option<LogId>,
    task: JoinHandle<Result<Answer, CallError>>,
}

impl Drop for EntriesCall {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Appends {
    pub(crate) fn new(log: LogReader) -> Appends {
        Appends { log, reach: 1, entries: None, heartbeats: JoinSet::new(), sent: 0 }
    }

    /// Answers openraft's request. openraft may drop this future at any time; the calls go on.
    pub(crate) async fn append(&mut self, caller: &Caller, request: Request) -> Result<Answer, AppendError> {
        match request.entries.last().map(|stand_in| stand_in.log_id) {
            None => self.heartbeat(caller, &request).await,
            Some(last) => self.entries(caller, Request { entries: Vec::new(), ..request }, last).await,
        }
    }

    async fn heartbeat(&mut self, caller: &Caller, request: &Request) -> Result<Answer, AppendError> {
        let asked = RequestSpan::of(request);
        let number = self.send_heartbeat(caller, request)?;
        let answered = async {
            while let Some(ended) = self.heartbeats.join_next().await {
                let earlier = ended?;
                let answer = earlier.answer?;
                // A conflict with an earlier heartbeat says nothing, because the follower's log may have grown since.
                if matches!(answer, Answer::Conflict) && Some(earlier.number) != number {
                    continue;
                }
                if let Some(answer) = earlier.asked.answers(&answer, &asked) {
                    return Ok(answer);
                }
            }
            Err(AppendError::Late)
        };
        tokio::time::timeout(HEARTBEAT_PATIENCE, answered).await.unwrap_or(Err(AppendError::Late))
    }

    async fn entries(&mut self, caller: &Caller, request: Request, last: LogId) -> Result<Answer, AppendError> {
        let asked = RequestSpan { last: Some(last), ..RequestSpan::of(&request) };
        if self.entries.as_ref().is_some_and(|call| !call.task.is_finished()) {
            // Tell the follower meanwhile that its leader lives, and how much is committed by now.
            self.send_heartbeat(caller, &request)?;
        }
        while let Some(Some(Ok(Heartbeat { asked: earlier, answer, .. }))) = self.heartbeats.join_next().now_or_never()
        {
            if let Some(outvoted @ Answer::HigherVote(_)) = answer.ok().and_then(|a| earlier.answers(&a, &asked)) {
                return Ok(outvoted);
            }
        }
        loop {
            let call = match &mut self.entries {
                Some(call) => call,
                none => {
                    let (prev_log_id, entries) =
                        self.log.to_send(asked.prev, last, self.reach).ok_or(AppendError::Gone)?;
                    let sent = Request { prev_log_id, entries, ..request };
                    none.insert(EntriesCall {
                        asked: RequestSpan::of(&sent),
                        wanted_prev: asked.prev,
                        task: tokio::spawn(start(caller, &sent)?),
                    })
                }
            };
            let ended = (&mut call.task).await;
            let (earlier, wanted_prev) = (call.asked, call.wanted_prev);
            self.entries = None;
            self.reach = match ended {
                Ok(Ok(Answer::Conflict)) => self.reach.saturating_mul(4),
                Ok(Ok(_)) => u64::MAX,
                // The follower may be down for long, and each try must be cheap.
                _ => 1,
            };
            let answer = ended??;
            // A snapshot may have filled the follower's log since. openraft cannot bear a conflict below a known match.
            if matches!(answer, Answer::Conflict) && wanted_prev != asked.prev {
                continue;
            }
            match earlier.answers(&answer, &asked) {
                Some(answer) => return Ok(answer),
                None if earlier == asked => return Ok(answer),
                None => {}
            }
        }
    }

    /// Sends a heartbeat and returns its number; `None` if too many have no answer yet.
    fn send_heartbeat(&mut self, caller: &Caller, request: &Request) -> Result<Option<u64>, AppendError> {
        if self.heartbeats.len() >= HEARTBEATS_MAX {
            return Ok(None);
        }
        self.sent += 1;
        let (number, asked, call) = (self.sent, RequestSpan::of(request), start(caller, request)?);
        self.heartbeats.spawn(async move { Heartbeat { number, asked, answer: call.await } });
        Ok(Some(number))
    }
}

/// Encodes the request now; the future sends it.
fn start(
    caller: &Caller,
    request: &Request,
) -> Result<impl Future<Output = Result<Answer, CallError>> + Send + 'static, AppendError> {
    caller.append(request).map_err(|error| match error {
        // The log reader bounds a request by bytes already. This case is for a later change that breaks one of the two
        // bounds.
        CallError::Codec(CodecError::TooLarge { .. }) if request.entries.len() > 1 => {
            AppendError::TooLarge(Box::new(PayloadTooLarge::new_entries_hint(request.entries.len() as u64 / 2)))
        }
        error => AppendError::Call(error),
    })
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
        let last = request.entries.last().map(|entry| entry.log_id);
        RequestSpan { vote: request.vote, prev: request.prev_log_id, last: last.or(request.prev_log_id) }
    }

    /// Derives the answer to a `later` request of the same leader from the answer to this request. Returns `None` if it
    /// does not follow.
    ///
    /// A leader only appends to its log, so a follower that holds one of its entries holds all before it.
    fn answers(&self, answer: &Answer, later: &RequestSpan) -> Option<Answer> {
        if self.vote != later.vote {
            return None;
        }
        let held = match answer {
            Answer::HigherVote(vote) => return Some(Answer::HigherVote(*vote)),
            Answer::Conflict => return (self.prev == later.prev).then_some(Answer::Conflict),
            Answer::Success => self.last,
            Answer::PartialSuccess(held) => *held,
        };
        if held >= later.last {
            Some(Answer::Success)
        } else if held > later.prev {
            Some(Answer::PartialSuccess(held))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::CommittedLeaderId;

    fn log(index: u64) -> Option<LogId> {
        (index > 0).then(|| LogId::new(CommittedLeaderId::new(1, RaftNodeId::from(1)), index))
    }

    fn asked(prev: u64, last: u64) -> RequestSpan {
        RequestSpan { vote: Vote::new_committed(1, RaftNodeId::from(1)), prev: log(prev), last: log(last) }
    }

    #[test]
    fn an_earlier_answer_serves_the_request_that_repeats_it() {
        let earlier = asked(4, 9);
        let says = |answer, prev, last| earlier.answers(&answer, &asked(prev, last));
        assert_eq!(says(Answer::Success, 4, 9), Some(Answer::Success));
        assert_eq!(
            says(Answer::Success, 4, 12),
            Some(Answer::PartialSuccess(log(9))),
            "newer entries were not sent yet"
        );
        assert_eq!(says(Answer::Success, 4, 7), Some(Answer::Success), "covered");
        assert_eq!(says(Answer::Success, 9, 12), None, "that it holds entry 9 is known; the rest has to be sent");
        assert_eq!(says(Answer::PartialSuccess(log(6)), 4, 9), Some(Answer::PartialSuccess(log(6))));
        assert_eq!(says(Answer::Conflict, 4, 12), Some(Answer::Conflict));
        assert_eq!(says(Answer::Conflict, 2, 12), None, "another place is probed by now");
        assert_eq!(asked(9, 9).answers(&Answer::Success, &asked(9, 9)), Some(Answer::Success), "a heartbeat");
        assert_eq!(
            asked(0, 0).answers(&Answer::Success, &asked(0, 0)),
            Some(Answer::Success),
            "before the first entry"
        );
    }

    #[test]
    fn a_newer_leader_ends_every_request_of_this_one() {
        let newer = Vote::new_committed(2, RaftNodeId::from(3));
        let outvoted = asked(4, 9).answers(&Answer::HigherVote(newer), &asked(20, 30));
        assert_eq!(outvoted, Some(Answer::HigherVote(newer)));
        let other_term = RequestSpan { vote: newer, ..asked(4, 9) };
        assert_eq!(asked(4, 9).answers(&Answer::Success, &other_term), None);
    }
}

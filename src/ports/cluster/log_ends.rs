//! Exchanges the ends of logs, for the lag of consumer groups: answers for partitions that this node leads, and asks
//! others.

use super::node::ClusterMember;
use super::states::{LocalReplicas, ReplicaClient, id_of, partition_of};
use highwater_group::log_ends::{self, EndsFuture, LogEnds, LogEndsSource, Question};
use highwater_ids::*;
use highwater_platform::threads;
use highwater_proto::cluster as proto;
use highwater_wire::grpc_error;
use std::time::Duration;
use tonic::Status;

/// Limits of one call: its partitions, and the times and offsets to look up for all of them together.
const QUESTIONS_MAX: usize = 1_000;
const LOOKUPS_MAX: usize = 10_000;
/// Time for one call. It may have to read some thousand headers from a disk.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Stands for the time of a record that has none.
const NO_TIMESTAMP: i64 = -2;

impl LocalReplicas {
    /// Reads the ends on a thread that may block.
    async fn log_ends(&self, questions: Vec<Question>) -> Vec<LogEnds> {
        let Some(local_partitions) = self.local_partitions() else { return Vec::new() };
        let looked = threads::spawn_blocking(move || {
            questions.iter().filter_map(|question| log_ends::answer(&local_partitions, question)).collect()
        });
        looked.await.unwrap_or_default()
    }

    pub(crate) async fn answer_log_ends(
        &self,
        node: &ClusterMember,
        request: &proto::LogEndsRequest,
    ) -> Result<proto::LogEndsAnswer, Status> {
        let lookups: usize = request.questions.iter().map(|q| q.times_of.len() + q.offsets_at.len()).sum();
        if request.questions.len() > QUESTIONS_MAX || lookups > LOOKUPS_MAX {
            return Err(Status::invalid_argument(format!(
                "at most {QUESTIONS_MAX} partitions and {LOOKUPS_MAX} records may be asked for at a time"
            )));
        }
        let questions = request.questions.iter().map(decode_question).collect::<Result<_, _>>()?;
        let ends = self.log_ends(questions).await.iter().map(encode_ends).collect();
        Ok(proto::LogEndsAnswer { cluster_id: node.cluster.text(), ends })
    }
}

fn encode_question(question: &Question) -> proto::LogQuestion {
    proto::LogQuestion {
        partition: Some(id_of(question.partition)),
        times_of: question.times_of.iter().map(|offset| offset.0).collect(),
        offsets_at: question.offsets_at.clone(),
    }
}

fn decode_question(asked: &proto::LogQuestion) -> Result<Question, Status> {
    let partition =
        asked.partition.as_ref().ok_or_else(|| Status::invalid_argument("a question names no partition"))?;
    Ok(Question {
        partition: partition_of(partition)?,
        times_of: asked.times_of.iter().copied().map(Offset).collect(),
        offsets_at: asked.offsets_at.clone(),
    })
}

/// Encodes the ends of one log. −1 stands for a missing time or offset.
fn encode_ends(ends: &LogEnds) -> proto::LogEnds {
    proto::LogEnds {
        partition: Some(id_of(ends.partition)),
        log_start: ends.log_start.0,
        log_end: ends.log_end.0,
        source_epoch: ends.source_epoch.map(|epoch| epoch.0),
        times: ends.times.iter().map(|time| time.map_or(-1, |ms| if ms < 0 { NO_TIMESTAMP } else { ms })).collect(),
        offsets: ends.offsets.iter().map(|offset| offset.map_or(-1, |offset| offset.0)).collect(),
    }
}

fn decode_ends(ends: proto::LogEnds) -> Result<LogEnds, Status> {
    let partition = ends.partition.ok_or_else(|| Status::invalid_argument("an answer names no partition"))?;
    let some = |value: i64| (value >= 0).then_some(value);
    Ok(LogEnds {
        partition: partition_of(&partition)?,
        log_start: Offset(ends.log_start),
        log_end: Offset(ends.log_end),
        source_epoch: ends.source_epoch.map(LeaderEpoch),
        times: ends.times.into_iter().map(|ms| (ms != -1).then_some(ms)).collect(),
        offsets: ends.offsets.into_iter().map(|offset| some(offset).map(Offset)).collect(),
    })
}

/// Splits the questions into calls within both limits, in the given order.
fn calls(questions: &[Question]) -> Vec<&[Question]> {
    let mut calls = Vec::new();
    let (mut begin, mut lookups) = (0, 0);
    for (index, question) in questions.iter().enumerate() {
        let more = question.times_of.len() + question.offsets_at.len();
        if index > begin && (index - begin == QUESTIONS_MAX || lookups + more > LOOKUPS_MAX) {
            calls.push(&questions[begin..index]);
            (begin, lookups) = (index, 0);
        }
        lookups += more;
    }
    if begin < questions.len() {
        calls.push(&questions[begin..]);
    }
    calls
}

impl ReplicaClient {
    async fn ask_log_ends(&self, broker: BrokerId, questions: &[Question]) -> Result<Vec<LogEnds>, Status> {
        let address = self.address(broker)?;
        let mut ends = Vec::with_capacity(questions.len());
        for call in calls(questions) {
            let mut client = self.client(&address)?;
            let request = proto::LogEndsRequest {
                cluster_id: self.cluster_id(),
                questions: call.iter().map(encode_question).collect(),
            };
            let answer = tokio::time::timeout(ASK_TIMEOUT, client.log_ends(request)).await;
            let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
            for partition_ends in answer.inspect_err(|_| self.forget(&address))?.into_inner().ends {
                ends.push(decode_ends(partition_ends)?);
            }
        }
        Ok(ends)
    }
}

impl LogEndsSource for ReplicaClient {
    fn ask(&self, broker: BrokerId, questions: Vec<Question>) -> EndsFuture<'_> {
        if self.is_here(broker) {
            return Box::pin(async move { Ok(self.local().log_ends(questions).await) });
        }
        let replica_client = self.clone();
        let work = self.runtime().spawn(async move { replica_client.ask_log_ends(broker, &questions).await });
        Box::pin(async move {
            match work.await {
                Ok(answer) => answer.map_err(|status| grpc_error::reason(&status)),
                Err(_) => Err("this node is stopping".to_string()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn id() -> TopicPartition {
        TopicPartition::new(TopicId(Uuid::from_u128(7)), 3)
    }

    #[test]
    fn questions_and_answers_survive_the_wire() {
        let question = Question { partition: id(), times_of: vec![Offset(5), Offset(0)], offsets_at: vec![1_000] };
        assert_eq!(decode_question(&encode_question(&question)).unwrap(), question);
        let ends = LogEnds {
            partition: id(),
            log_start: Offset(1),
            log_end: Offset(9),
            source_epoch: Some(LeaderEpoch(0)),
            times: vec![Some(0), None, Some(NO_TIMESTAMP)],
            offsets: vec![None, Some(Offset(0))],
        };
        assert_eq!(decode_ends(encode_ends(&ends)).unwrap(), ends);
        assert!(
            decode_ends(proto::LogEnds::default()).is_err() && decode_question(&proto::LogQuestion::default()).is_err()
        );
    }

    #[test]
    fn many_questions_are_several_calls_within_the_bounds() {
        let question =
            |lookups: usize| Question { partition: id(), times_of: vec![Offset(1); lookups], offsets_at: vec![] };
        let sizes = |questions: &[Question]| calls(questions).iter().map(|call| call.len()).collect::<Vec<_>>();
        assert_eq!(sizes(&vec![question(1); 2_500]), [1_000, 1_000, 500]);
        assert_eq!(sizes(&[question(6_000), question(6_000), question(1)]), [1, 2]);
        assert!(sizes(&[]).is_empty());
    }
}

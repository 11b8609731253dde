//! The progress of a redrive, as the offsets of a consumer group.
//!
//! A run that sends records is that group's only member. So runs take turns, and the coordinator refuses the commits of
//! a run that has lost its turn.
//!
//! These offsets never expire, unless an operator has reset them. If a topic loses records that a run has sent, the
//! progress goes back to that run, so other records may be sent twice. It remembers about the last 150 pairs of a run
//! and a partition.

use crate::output;
use anyhow::ensure;
use highwater_client::group::member::{Member, Positions};
use highwater_client::metadata::Metadata;
use highwater_ids::{LeaderEpoch, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::share_state::sent_marks::{self, SentMark};
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Longer than the session of a run that was killed.
const TURN_WAIT: Duration = Duration::from_secs(20);
const JOIN_PAUSE: Duration = Duration::from_millis(250);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
const TURN_LOST: &str = "this run was cut off for too long, and another one may have taken its turn";

pub(crate) struct Bookmark {
    member: Member,
    /// `None` in a run that only counts, and so stores nothing.
    heartbeats: Option<JoinHandle<()>>,
    /// By partition of letters.
    marks: BTreeMap<usize, Marks>,
}

#[derive(Default)]
struct Marks {
    of_this_run: BTreeMap<(TopicPartition, LeaderEpoch), SentMark>,
    /// The newest first.
    earlier: Vec<SentMark>,
}

impl Bookmark {
    /// With `is_executed`, waits until no other run of this share group is under way.
    pub(crate) async fn open(letters: &Metadata, group: &str, is_executed: bool) -> anyhow::Result<Bookmark> {
        let name = format!("{REDRIVE_GROUP_PREFIX}{group}");
        let mut member = Member::new(letters, &name);
        if !is_executed {
            return Ok(Bookmark { member, heartbeats: None, marks: BTreeMap::new() });
        }
        let mut until = None;
        while !member.join_alone().await? {
            let until = *until.get_or_insert_with(|| {
                output::note("another redrive of this group is running, or was just killed; waiting for it to end");
                Instant::now() + TURN_WAIT
            });
            ensure!(
                Instant::now() < until,
                "nothing was sent: another redrive of this group is running; `highwater group describe {name}` shows \
                 its host"
            );
            sleep(JOIN_PAUSE).await;
        }
        let mut twin = member.twin(letters);
        let heartbeats = tokio::spawn(async move {
            while let Ok(true) = twin.heartbeat().await {
                sleep(HEARTBEAT_INTERVAL).await;
            }
        });
        Ok(Bookmark { member, heartbeats: Some(heartbeats), marks: BTreeMap::new() })
    }

    pub(crate) async fn positions(&mut self, partitions: &[usize]) -> anyhow::Result<Positions> {
        let mut positions = Positions::new();
        for (partition, offset, metadata) in self.member.committed_with_metadata(partitions).await? {
            let (earlier, lost): (Vec<_>, Vec<_>) =
                sent_marks::decode(&metadata).into_iter().partition(|mark| mark.first_letter < offset);
            if !lost.is_empty() {
                output::note(&format!(
                    "warning: records were lost since an earlier run, so the letters of partition {partition} count \
                     again from offset {offset} on"
                ));
            }
            self.marks.entry(partition).or_default().earlier = earlier;
            positions.insert(partition, offset);
        }
        Ok(positions)
    }

    /// Notes that letters from `first_letter` on must count again if records below `end` get lost.
    pub(crate) fn note_sent(&mut self, partition: usize, first_letter: i64, end: Position) {
        let marks = &mut self.marks.entry(partition).or_default().of_this_run;
        let mark = marks.entry((end.partition, end.epoch)).or_insert(SentMark { first_letter, end });
        mark.end.offset = mark.end.offset.max(end.offset);
    }

    /// Fails if this run is no longer the group's member.
    pub(crate) async fn check_turn(&mut self) -> anyhow::Result<()> {
        ensure!(self.heartbeats.is_none() || self.member.heartbeat().await?, "{TURN_LOST}");
        Ok(())
    }

    pub(crate) async fn store(&mut self, partition: usize, next: i64) -> anyhow::Result<()> {
        let positions = Positions::from([(partition, next)]);
        let marks = self.marks.get(&partition).into_iter().flat_map(|it| it.of_this_run.values().chain(&it.earlier));
        let metadata = sent_marks::encode(marks.copied().filter(|mark| mark.first_letter < next));
        ensure!(self.heartbeats.is_none() || self.member.commit_lasting(&positions, &metadata).await?, "{TURN_LOST}");
        Ok(())
    }

    /// Gives the turn to the next run. If that fails, the session ends by itself.
    pub(crate) async fn close(mut self) {
        if let Some(heartbeats) = self.heartbeats {
            heartbeats.abort();
            drop(timeout(LEAVE_TIMEOUT, self.member.leave()).await);
        }
    }
}

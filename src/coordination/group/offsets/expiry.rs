//! Decides which committed offsets have expired (KIP-211). Pure: the caller supplies the time.
//!
//! | a group that | deletes an offset `offsets.retention.minutes` after |
//! |---|---|
//! | never had members | its commit |
//! | is empty | the last member left, or its commit if that was later (an operator's reset) |
//! | has consumers, and no rebalance under way | its commit, if no member subscribes to the topic any more |
//! | is in any other state | never |
//!
//! If an old client gave a retention time itself, that applies instead. A group without members and offsets is removed
//! too.

use super::committed::Offsets;
use super::records::{OffsetKey, OffsetRecord};
use super::requests::Committed;
use crate::activity::GroupActivity;
use std::sync::Arc;

/// The state of one group at the time of one check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry<'a> {
    pub activity: &'a GroupActivity,
    pub retention_ms: i64,
    pub now_ms: i64,
}

impl Expiry<'_> {
    fn is_expired(&self, topic: &str, committed: &Committed) -> bool {
        let counts_from = match self.activity {
            GroupActivity::Standalone => committed.commit_ms,
            GroupActivity::Empty { since_ms } => {
                since_ms.map_or(committed.commit_ms, |since| since.max(committed.commit_ms))
            }
            GroupActivity::Live { are_consumers: true, is_stable: true, subscribed: Some(subscribed) }
                if !subscribed.contains(topic) =>
            {
                committed.commit_ms
            }
            GroupActivity::Live { .. } | GroupActivity::Dead => return false,
        };
        match committed.expire_ms {
            Some(expire_ms) => self.now_ms >= expire_ms,
            None => self.now_ms.saturating_sub(counts_from) >= self.retention_ms,
        }
    }

    pub(crate) fn count(&self, offsets: &Offsets) -> usize {
        offsets.all().filter(|(topic, _, committed)| self.is_expired(topic, committed)).count()
    }

    /// Returns tombstones for expired offsets, at most `most`. An offset with a pending commit has not expired.
    pub(crate) fn tombstones(&self, group: &str, offsets: &Offsets, most: usize) -> Vec<OffsetRecord> {
        let mut group_name: Option<Arc<str>> = None;
        offsets
            .all()
            .filter(|(topic, partition, committed)| {
                self.is_expired(topic, committed) && !offsets.is_pending(topic, *partition)
            })
            .take(most)
            .map(|(topic, partition, _)| {
                let group = group_name.get_or_insert_with(|| group.into()).clone();
                OffsetRecord { key: OffsetKey { group, topic: topic.clone(), partition }, value: None }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::Offset;
    use std::collections::BTreeSet;

    const DAY_MS: i64 = 24 * 3_600_000;
    const WEEK_MS: i64 = 7 * DAY_MS;

    /// Partition 0 of `t` and of `u` are committed on day 1.
    fn offsets(expire_ms: Option<i64>) -> Offsets {
        let mut offsets = Offsets::default();
        for topic in ["t", "u"] {
            let committed = Committed { offset: 5, commit_ms: DAY_MS, expire_ms, ..Committed::default() };
            offsets.apply(Offset(1), &topic.into(), 0, Some(committed));
        }
        offsets
    }

    fn expired(activity: &GroupActivity, now_ms: i64, offsets: &Offsets) -> Vec<String> {
        let expiry = Expiry { activity, retention_ms: WEEK_MS, now_ms };
        expiry.tombstones("g", offsets, 10).iter().map(|record| record.key.topic.to_string()).collect()
    }

    fn live(is_stable: bool, subscribed: Option<&[&str]>) -> GroupActivity {
        let subscribed = subscribed.map(|topics| topics.iter().map(ToString::to_string).collect::<BTreeSet<_>>());
        GroupActivity::Live { are_consumers: true, is_stable, subscribed }
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn offsets_of_standalone_consumers_expire_after_their_commit() {
        let offsets = offsets(None);
        assert_eq!(expired(&GroupActivity::Standalone, 8 * DAY_MS - 1, &offsets), NONE);
        assert_eq!(expired(&GroupActivity::Standalone, 8 * DAY_MS, &offsets), ["t", "u"]);
    }

    #[test]
    fn offsets_of_an_empty_group_expire_after_its_last_member_left() {
        let offsets = offsets(None);
        let empty = GroupActivity::Empty { since_ms: Some(30 * DAY_MS) };
        assert_eq!(expired(&empty, 37 * DAY_MS - 1, &offsets), NONE);
        assert_eq!(expired(&empty, 37 * DAY_MS, &offsets), ["t", "u"]);
        let before_the_commit = GroupActivity::Empty { since_ms: Some(0) };
        assert_eq!(expired(&before_the_commit, WEEK_MS, &offsets), NONE, "committed by hand into an empty group");
        let unknown = GroupActivity::Empty { since_ms: None };
        assert_eq!(expired(&unknown, 8 * DAY_MS, &offsets), ["t", "u"]);
    }

    #[test]
    fn a_group_with_members_loses_only_offsets_of_unsubscribed_topics() {
        let offsets = offsets(None);
        let late = 100 * DAY_MS;
        assert_eq!(expired(&live(true, Some(&["t"])), late, &offsets), ["u"]);
        assert_eq!(expired(&live(true, Some(&["t"])), 8 * DAY_MS - 1, &offsets), NONE);
        assert_eq!(expired(&live(false, Some(&["t"])), late, &offsets), NONE, "a rebalance is under way");
        assert_eq!(expired(&live(true, None), late, &offsets), NONE, "the subscriptions are not known");
        let connect = GroupActivity::Live { are_consumers: false, is_stable: true, subscribed: None };
        assert_eq!(expired(&connect, late, &offsets), NONE);
        assert_eq!(expired(&GroupActivity::Dead, late, &offsets), NONE);
    }

    #[test]
    fn an_old_clients_own_retention_time_applies() {
        let offsets = offsets(Some(2 * DAY_MS));
        assert_eq!(expired(&GroupActivity::Standalone, 2 * DAY_MS - 1, &offsets), NONE);
        assert_eq!(expired(&GroupActivity::Standalone, 2 * DAY_MS, &offsets), ["t", "u"]);
        assert_eq!(expired(&live(true, Some(&["t", "u"])), 100 * DAY_MS, &offsets), NONE, "both are subscribed");
    }

    #[test]
    fn one_check_is_bounded_and_skips_pending_commits() {
        let mut offsets = offsets(None);
        let expiry = Expiry { activity: &GroupActivity::Standalone, retention_ms: WEEK_MS, now_ms: 100 * DAY_MS };
        assert_eq!(expiry.tombstones("g", &offsets, 1).len(), 1);
        let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
        offsets.begin(Offset(7), &[OffsetRecord { key, value: Some(Committed::default()) }]);
        assert_eq!(expired(&GroupActivity::Standalone, 100 * DAY_MS, &offsets), ["u"]);
    }
}

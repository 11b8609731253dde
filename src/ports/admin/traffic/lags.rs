//! The trend of each group's lag, and the list of groups by lag. Pure.

use super::thinning::{HOUR_MS, thin};
use crate::context::views::groups::lag_fields;
use highwater_budget::{Lease, Share, pool};
use highwater_group::lag::Lags;
use highwater_proto::admin::{GroupSummary, GroupTrend, LagSample, ListLagsRequest};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The groups with a trend on one coordinator: those with the largest lag. Each has at most 300 points.
const GROUPS_MAX: usize = 2_000;
/// The memory of a full trend. All trends take at most a quarter of the admin port's.
const TREND_BYTES: usize = 512 * size_of::<Point>();
/// The time between two points that are older than a few minutes.
const SLOT_MS: i64 = 30_000;
/// The time over which growth and consumption are computed.
const RATE_MS: i64 = 60_000;
/// The samples of each group in a list of several.
const LISTED_SAMPLES_MAX: usize = 30;
const DEFAULT_LIMIT: u32 = 50;

#[derive(Default)]
pub(crate) struct LagTrends {
    by_group: BTreeMap<Arc<str>, Trend>,
    memory: Option<Lease>,
}

#[derive(Default)]
struct Trend {
    points: Vec<Point>,
    /// The number of committed offsets at the last point, and their sum.
    commits: (usize, i64),
}

#[derive(Clone, Copy)]
struct Point {
    lag: LagSample,
    /// The records by which the committed offsets have advanced since the first point.
    consumed: i64,
}

impl LagTrends {
    /// Adds a point for each measured group, and forgets the other groups.
    pub(crate) fn record(&mut self, lags: &Lags, now_ms: i64) {
        let mut former = std::mem::take(&mut self.by_group);
        let bytes = former.values().map(|trend| trend.points.capacity() * size_of::<Point>()).sum();
        self.memory.get_or_insert_with(|| pool(Share::Admin).charge(0)).resize(bytes);
        let groups_max = GROUPS_MAX.min(pool(Share::Admin).capacity() / 4 / TREND_BYTES);
        for (group, total) in lags.furthest_groups(groups_max, now_ms).0 {
            let mut trend = former.remove(group).unwrap_or_default();
            let offsets = lags.of(group).iter().map(|lag| lag.committed.0).filter(|offset| *offset >= 0);
            let commits = offsets.fold((0, 0i64), |(count, sum), offset| (count + 1, sum.saturating_add(offset)));
            // A part of the lag would look like a group that catches up.
            if let (Some(records), 0) = (total.records, total.unknown_partitions) {
                let age_ms = total.age_ms.map(whole).or(trend.points.last().map(|last| last.lag.age_ms)).unwrap_or(0);
                trend.add(LagSample { at_ms: now_ms, records: whole(records), age_ms }, commits);
            }
            self.by_group.insert(group.clone(), trend);
        }
    }

    /// Selects from this coordinator's groups. Returns how many match, and all up to the end of the wanted page.
    pub(crate) fn list(
        &self,
        mut groups: Vec<GroupSummary>,
        lags: &Lags,
        request: &ListLagsRequest,
        now_ms: i64,
    ) -> (u32, Vec<GroupTrend>) {
        groups.retain(|group| is_named(request, &group.name));
        if !request.topic.is_empty() {
            groups.retain_mut(|group| {
                let Some(total) = lags.total_in(&group.name, &request.topic, now_ms) else { return false };
                (group.lag, group.lag_unknown_partitions) = lag_fields(total);
                true
            });
        }
        let total = u32::try_from(groups.len()).unwrap_or(u32::MAX);
        groups.sort_by(|a, b| order(a).cmp(&order(b)));
        groups.truncate((request.skip as usize).saturating_add(limit(request)));
        let samples_max = if request.group.is_empty() { LISTED_SAMPLES_MAX } else { usize::MAX };
        let with_trend = |group: GroupSummary| {
            let trend = self.by_group.get(group.name.as_str()).filter(|_| group.lag_unknown_partitions == 0);
            let trend = trend.map(|trend| trend.message(samples_max));
            GroupTrend { group: Some(group), ..trend.unwrap_or_default() }
        };
        (total, groups.into_iter().map(with_trend).collect())
    }
}

impl Trend {
    fn add(&mut self, lag: LagSample, commits: (usize, i64)) {
        // A partition's first commit and a reset to an earlier offset are not consumption.
        let advance = if commits.0 == self.commits.0 { commits.1.saturating_sub(self.commits.1).max(0) } else { 0 };
        let consumed = self.points.last().map_or(0, |last| last.consumed.saturating_add(advance));
        self.commits = commits;
        self.points.retain(|point| (lag.at_ms - HOUR_MS..lag.at_ms).contains(&point.lag.at_ms));
        self.points.push(Point { lag, consumed });
        thin(&mut self.points, lag.at_ms, SLOT_MS, |point| point.lag.at_ms);
    }

    fn message(&self, samples_max: usize) -> GroupTrend {
        let Some(last) = self.points.last() else { return GroupTrend::default() };
        let first = self.points.iter().find(|point| last.lag.at_ms - point.lag.at_ms <= RATE_MS).unwrap_or(last);
        let rate = |from: i64, to: i64| (to - from) as f64 * 1_000.0 / (last.lag.at_ms - first.lag.at_ms).max(1) as f64;
        let newest = &self.points[self.points.len().saturating_sub(samples_max)..];
        GroupTrend {
            group: None,
            history: newest.iter().map(|point| point.lag).collect(),
            growth: rate(first.lag.records, last.lag.records),
            consumed: rate(first.consumed, last.consumed),
        }
    }
}

/// Tells whether the request's `group` and `filter` allow this name.
pub(crate) fn is_named(request: &ListLagsRequest, name: &str) -> bool {
    (request.group.is_empty() || request.group == name)
        && (request.filter.is_empty() || name.to_lowercase().contains(&request.filter.to_lowercase()))
}

/// Merges the lists of all coordinators into the wanted page. A group that moved meanwhile is listed once.
pub(crate) fn page(mut groups: Vec<GroupTrend>, request: &ListLagsRequest) -> Vec<GroupTrend> {
    groups.sort_by(|a, b| a.group.as_ref().map(order).cmp(&b.group.as_ref().map(order)));
    let mut seen = BTreeSet::new();
    groups.retain(|trend| trend.group.as_ref().is_some_and(|group| seen.insert(group.name.clone())));
    groups.into_iter().skip(request.skip as usize).take(limit(request)).collect()
}

fn limit(request: &ListLagsRequest) -> usize {
    (if request.limit == 0 { DEFAULT_LIMIT } else { request.limit }) as usize
}

fn order(group: &GroupSummary) -> (Reverse<Option<i64>>, &str) {
    // An unknown lag comes before none.
    (Reverse(group.lag.map(|lag| lag.records).or((group.lag_unknown_partitions > 0).then_some(1))), &group.name)
}

fn whole(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::GroupLag;

    fn lag(second: i64, records: i64) -> LagSample {
        LagSample { at_ms: second * 1_000, records, age_ms: 0 }
    }

    #[test]
    fn a_slow_consumer_shows_its_growth_and_its_pace_in_bounded_memory() {
        let mut trend = Trend::default();
        (0..10_000).step_by(2).for_each(|second| trend.add(lag(second, second * 30), (3, second * 70)));
        let message = trend.message(LISTED_SAMPLES_MAX);
        assert_eq!((message.growth, message.consumed, message.history.len()), (30.0, 70.0, 30));
        assert!(trend.points.len() <= 300, "{}", trend.points.len());
    }

    #[test]
    fn a_first_commit_and_a_reset_are_not_consumption() {
        let mut trend = Trend::default();
        for (second, commits) in [(0, (1, 50)), (5, (2, 9_000)), (10, (2, 0)), (20, (2, 40))] {
            trend.add(lag(second, 0), commits);
        }
        assert_eq!(trend.message(1).consumed, 2.0);
    }

    #[test]
    fn pages_are_sorted_by_lag_and_list_a_moving_group_once() {
        let group = |(name, records): (&str, Option<i64>)| {
            let lag = records.map(|records| GroupLag { records, ..GroupLag::default() });
            let group = Some(GroupSummary { name: name.into(), lag, ..GroupSummary::default() });
            GroupTrend { group, ..GroupTrend::default() }
        };
        let all = [("new", None), ("b", Some(5)), ("c", Some(9)), ("a", Some(5)), ("c", Some(1))].map(group);
        let listed = page(all.to_vec(), &ListLagsRequest { skip: 1, ..ListLagsRequest::default() });
        assert_eq!(listed.into_iter().map(|trend| trend.group.unwrap().name).collect::<Vec<_>>(), ["a", "b", "new"]);
    }
}

//! Decides whether the commands explain what has become of a topic's metadata.
//!
//! A command that succeeded has taken effect before the next view. A refused one never does. One with an unknown
//! outcome stays open: it may take effect at any later time, even on a later topic of the same name.

use crate::report;
use crate::workloads::commands::sender::Outcome;
use highwater_proto::admin::DescribeTopicResponse;
use std::collections::BTreeSet;
use tonic::Code;

/// The config whose value tells which command created the topic.
pub const MARK: &str = "delete.retention.ms";
/// The config that the operator changes. Each value is used once.
pub const SETTING: &str = "retention.ms";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Create {
        mark: u64,
        partitions: i32,
    },
    Delete,
    Grow(i32),
    Configure(u64),
    /// A command that needs the topic, and leaves its metadata alone.
    Use,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Topic {
    /// Whether the topic has another id than in the view before.
    is_new: bool,
    mark: Option<u64>,
    partitions: i32,
    setting: Option<u64>,
}

type States = BTreeSet<Option<Topic>>;

#[derive(Default)]
pub struct Model {
    open: Vec<Change>,
}

impl Model {
    /// Fails the run unless the outcome of `change` and the open commands lead from `before` to `after`.
    pub fn check<R>(
        &mut self,
        before: Option<&DescribeTopicResponse>,
        change: Change,
        outcome: &Outcome<R>,
        after: Option<&DescribeTopicResponse>,
    ) {
        let is_new = before.map(|topic| &topic.id) != after.map(|topic| &topic.id);
        let (before, after) =
            (before.map(|topic| Topic::of(topic, false)), after.map(|topic| Topic::of(topic, is_new)));
        self.open.extend(vec![change; if change == Change::Use { 0 } else { outcome.open }]);
        let (successes, open) = (outcome.responses.len(), &self.open);
        let stages = |open: &[Change]| stages(before, change, successes, open);
        let explains = |open: &[Change]| stages(open).last().is_some_and(|states| states.contains(&after));
        let evidence =
            || format!("{change:?} succeeded {successes} times; {before:?} became {after:?}; open: {open:?}");
        if !explains(open) {
            report::fail(if successes > 0 { "false success" } else { "change without a command" }, evidence());
        }
        for (code, exists) in [(Code::NotFound, false), (Code::AlreadyExists, true)] {
            if outcome.is_refused_with(code) && stages(open).iter().flatten().all(|state| state.is_some() != exists) {
                report::fail("false refusal", format_args!("{code:?}, but {}", evidence()));
            }
        }
        // An attempt that the view needs is over. Only a config may come again, because nodes repeat its intent.
        let is_needed = |at: usize| !explains(&[&open[..at], &open[at + 1..]].concat());
        let stays = |(at, change): &(usize, &Change)| matches!(change, Change::Configure(_)) || !is_needed(*at);
        self.open = open.iter().enumerate().filter(stays).map(|(_, change)| *change).collect();
    }
}

/// Returns the possible states before the first success, and after each.
fn stages(before: Option<Topic>, change: Change, successes: usize, open: &[Change]) -> Vec<States> {
    let mut stages = vec![with_open(States::from([before]), open)];
    for at in 0..successes {
        stages.push(with_open(stages[at].iter().filter_map(|state| change.apply(*state)).collect(), open));
    }
    stages
}

/// Adds all states that open commands can lead to.
fn with_open(mut states: States, open: &[Change]) -> States {
    let mut unvisited = Vec::from_iter(states.iter().copied());
    while let Some(state) = unvisited.pop() {
        unvisited.extend(open.iter().filter_map(|change| change.apply(state)).filter(|next| states.insert(*next)));
    }
    states
}

impl Change {
    /// Returns the next state, or `None` if the command must be refused.
    fn apply(self, state: Option<Topic>) -> Option<Option<Topic>> {
        match (self, state) {
            (Change::Create { mark, partitions }, None) => {
                Some(Some(Topic { is_new: true, mark: Some(mark), partitions, setting: None }))
            }
            (Change::Delete, Some(_)) => Some(None),
            (Change::Grow(partitions), Some(topic)) if partitions > topic.partitions => {
                Some(Some(Topic { partitions, ..topic }))
            }
            (Change::Configure(value), Some(topic)) => Some(Some(Topic { setting: Some(value), ..topic })),
            (Change::Use, Some(_)) => Some(state),
            _ => None,
        }
    }
}

impl Topic {
    fn of(topic: &DescribeTopicResponse, is_new: bool) -> Topic {
        let number = |name: &str| topic.configs.get(name).and_then(|value| value.parse().ok());
        Topic { is_new, mark: number(MARK), partitions: topic.partitions.len() as i32, setting: number(SETTING) }
    }
}

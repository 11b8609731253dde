//! Derives the tasks and the partitions of internal topics from a topology and the topics that exist.
//!
//! A subtopology has as many tasks as its largest input has partitions, and so many partitions have its changelogs. A
//! repartition topic takes its number from the first of these: the topology, the existing topic, a topic that it is
//! joined with, its reader's existing changelog, and the subtopology that writes to it.
//!
//! The plan is not stored. Each coordinator derives it again.

use highwater_metadata::image::Image;
use highwater_metadata::streams_group::{InternalTopic, Subtopology, Topology};
use highwater_text::words::first_listed;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// The most topics that a message names.
const NAMED_TOPICS_MAX: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The number of tasks of each subtopology. Empty while there is an obstacle.
    pub task_counts: Vec<i32>,
    /// The partitions of all topics that the application needs, including missing internal ones.
    pub partitions: BTreeMap<String, i32>,
    pub obstacle: Option<Obstacle>,
}

/// The reason why a group has no tasks, with a sentence for the application's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    MissingSources(String),
    WronglyPartitioned(String),
    /// Holds the topics to create, with their numbers of partitions.
    MissingInternalTopics(String, BTreeMap<String, InternalTopic>),
}

impl Obstacle {
    pub fn detail(&self) -> &str {
        let (Obstacle::MissingSources(detail)
        | Obstacle::WronglyPartitioned(detail)
        | Obstacle::MissingInternalTopics(detail, _)) = self;
        detail
    }
}

type Counts<'a> = BTreeMap<&'a str, i32>;

impl Plan {
    /// Plans a topology that has passed [`super::topology::check`].
    pub(crate) fn of(topology: &Topology, image: &Image) -> Plan {
        let existing = |name: &str| i32::try_from(image.topic_by_name(name)?.partitions.len()).ok();
        plan(topology, existing).unwrap_or_else(|obstacle| Plan { obstacle: Some(obstacle), ..Plan::default() })
    }

    /// Returns a topic that has another number of partitions in `other`, or is missing in only one of the two plans.
    pub(crate) fn difference<'a>(&'a self, other: &'a Plan) -> Option<&'a String> {
        let mut names = self.partitions.keys().chain(other.partitions.keys());
        let facts = |plan: &Plan, name: &String| (plan.partitions.get(name).copied(), plan.lacks(name));
        names.find(|name| facts(self, name) != facts(other, name))
    }

    fn lacks(&self, topic: &str) -> bool {
        matches!(&self.obstacle, Some(Obstacle::MissingInternalTopics(_, missing)) if missing.contains_key(topic))
    }
}

fn plan(topology: &Topology, existing: impl Fn(&str) -> Option<i32>) -> Result<Plan, Obstacle> {
    let all = &topology.subtopologies;
    let sources = all.iter().flat_map(|subtopology| &subtopology.source_topics);
    let missing: Vec<&String> = sources.filter(|name| existing(name).is_none()).collect();
    if !missing.is_empty() {
        return Err(Obstacle::MissingSources(format!("Source topics are missing: {}.", listed(missing))));
    }
    let mut counts = input_counts(topology, &existing);
    let count_of = |counts: &Counts<'_>, name: &str| counts.get(name).copied().unwrap_or(0);
    for joined in all.iter().flat_map(|subtopology| &subtopology.copartitioned) {
        if joined.iter().map(|name| count_of(&counts, name)).collect::<BTreeSet<_>>().len() > 1 {
            let shown = joined.iter().map(|name| format!("{name} ({})", count_of(&counts, name)));
            let shown = listed(shown);
            let message = format!("These topics are joined, and must have the same number of partitions: {shown}.");
            return Err(Obstacle::WronglyPartitioned(message));
        }
    }
    let (mut task_counts, mut missing) = (Vec::new(), BTreeMap::new());
    for subtopology in all {
        let tasks = subtopology.inputs().map(|name| count_of(&counts, name)).max().unwrap_or(0);
        task_counts.push(tasks);
        // A table may use its input topic as its changelog.
        let changelogs = subtopology.changelogs.iter().filter(|(name, _)| !subtopology.reads(name));
        for (name, topic) in subtopology.repartition_sources.iter().chain(changelogs) {
            let partitions = if subtopology.reads(name) { count_of(&counts, name) } else { tasks };
            counts.entry(name).or_insert(partitions);
            match existing(name) {
                None => drop(missing.insert(name.clone(), InternalTopic { partitions, ..topic.clone() })),
                Some(found) if found == partitions => {}
                Some(found) => {
                    return Err(Obstacle::WronglyPartitioned(format!(
                        "The internal topic {name} has {found} partitions, but the topology needs {partitions}. Reset \
                         the application, which deletes its internal topics."
                    )));
                }
            }
        }
    }
    let partitions = counts.into_iter().map(|(name, count)| (name.to_string(), count)).collect();
    if missing.is_empty() {
        return Ok(Plan { task_counts, partitions, obstacle: None });
    }
    let message = format!("Internal topics are missing: {}.", listed(missing.keys()));
    Ok(Plan { task_counts: Vec::new(), partitions, obstacle: Some(Obstacle::MissingInternalTopics(message, missing)) })
}

/// Returns a repartition topic whose number of partitions follows from nothing.
pub(super) fn undecidable_topic(topology: &Topology) -> Option<&String> {
    let all = &topology.subtopologies;
    let sources: BTreeSet<&str> = all.iter().flat_map(|one| &one.source_topics).map(String::as_str).collect();
    let counts = input_counts(topology, &|name: &str| sources.contains(name).then_some(1));
    all.iter().flat_map(Subtopology::inputs).find(|name| !counts.contains_key(name.as_str()))
}

/// Decides the partitions of all input topics. The topology may have cycles: a foreign-key join makes one.
fn input_counts<'a>(topology: &'a Topology, existing: &impl Fn(&str) -> Option<i32>) -> Counts<'a> {
    let mut counts = Counts::new();
    let mut graph = Graph::default();
    for subtopology in &topology.subtopologies {
        for name in subtopology.inputs() {
            let fixed = subtopology.repartition_sources.get(name).map(|topic| topic.partitions);
            let known = fixed.filter(|count| *count > 0).or_else(|| existing(name));
            counts.extend(known.map(|count| (name.as_str(), count)));
            graph.edges.entry(name).or_default();
        }
        for joined in &subtopology.copartitioned {
            graph.connect(joined.iter(), joined);
        }
    }
    graph.spread(counts.clone(), &mut counts);
    let (inherited, mut proposed) = (inherited_counts(topology, existing), Counts::new());
    for subtopology in &topology.subtopologies {
        let inputs = || subtopology.inputs().map(String::as_str);
        let tasks = inputs().filter_map(|name| counts.get(name).or(inherited.get(name))).max();
        // State that exists must keep its number of tasks.
        let stored =
            subtopology.changelogs.keys().filter(|name| !subtopology.reads(name)).find_map(|name| existing(name));
        let stored = stored.filter(|stored| Some(stored) != tasks);
        for name in inputs().filter(|name| !counts.contains_key(name)) {
            proposed.extend(stored.or(inherited.get(name).copied()).map(|count| (name, count)));
        }
    }
    graph.spread(proposed, &mut counts);
    // The remaining topics follow a topic that has its number only from a join.
    for subtopology in &topology.subtopologies {
        graph.connect(subtopology.inputs(), &subtopology.repartition_sinks);
    }
    graph.spread(counts.clone(), &mut counts);
    counts
}

/// Passes the numbers of source topics on to repartition topics, before any join changes them. So a join with a small
/// table does not narrow the steps behind it.
///
/// As in Kafka, the subtopologies take turns in the order of their numbers. Each passes on its largest known input, in
/// the first round in which it knows one.
fn inherited_counts<'a>(topology: &'a Topology, existing: &impl Fn(&str) -> Option<i32>) -> Counts<'a> {
    let mut all: Vec<&Subtopology> = topology.subtopologies.iter().collect();
    all.sort_by_key(|subtopology| (subtopology.id.len(), &subtopology.id));
    let (mut counts, mut readers, mut turns) = (Counts::new(), BTreeMap::new(), BTreeSet::new());
    for (place, subtopology) in all.iter().enumerate() {
        for name in subtopology.inputs() {
            let given = subtopology
                .repartition_sources
                .get(name)
                .map_or_else(|| existing(name), |topic| Some(topic.partitions));
            if let Some(count @ 1..) = given {
                counts.insert(name, count);
                turns.insert((0, place));
            } else {
                readers.insert(name, place);
            }
        }
    }
    let mut done = BTreeSet::new();
    while let Some((round, place)) = turns.pop_first() {
        if !done.insert(place) {
            continue;
        }
        let largest = all[place].inputs().filter_map(|name| counts.get(name.as_str())).copied().max().unwrap_or(0);
        for (sink, reader) in all[place].repartition_sinks.iter().filter_map(|sink| Some((sink, *readers.get(sink)?))) {
            let count = counts.entry(sink).or_default();
            *count = largest.max(*count);
            turns.insert((round + usize::from(reader < place), reader));
        }
    }
    counts
}

/// Input topics, and the sets of topics to which each passes its number of partitions.
#[derive(Default)]
struct Graph<'a> {
    /// Indexes into `sets`, by input topic.
    edges: BTreeMap<&'a str, Vec<usize>>,
    sets: Vec<&'a BTreeSet<String>>,
}

impl<'a> Graph<'a> {
    fn connect(&mut self, from: impl Iterator<Item = &'a String>, to: &'a BTreeSet<String>) {
        for name in from {
            self.edges.entry(name).or_default().push(self.sets.len());
        }
        self.sets.push(to);
    }

    /// Gives each input topic without a number the largest one that reaches it from `seeds`. Visits each set once.
    fn spread(&self, seeds: Counts<'a>, counts: &mut Counts<'a>) {
        let mut seeds: Vec<(&str, i32)> = seeds.into_iter().collect();
        seeds.sort_by_key(|(_, count)| Reverse(*count));
        let mut visited = BTreeSet::new();
        for (seed, count) in seeds {
            counts.entry(seed).or_insert(count);
            let mut pending = vec![seed];
            while let Some(topic) = pending.pop() {
                let sets = self.edges.get(topic).into_iter().flatten().filter(|set| visited.insert(**set));
                for name in sets.flat_map(|set| self.sets[*set]).map(String::as_str) {
                    if self.edges.contains_key(name) && !counts.contains_key(name) {
                        counts.insert(name, count);
                        pending.push(name);
                    }
                }
            }
        }
    }
}

/// Joins the first few items, and counts the others.
pub fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    first_listed(items, NAMED_TOPICS_MAX)
}

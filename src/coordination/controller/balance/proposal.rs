//! Translates the image and a survey for the planner, and the planner's result into moves with reasons in words.

use super::notes;
use super::peaks::Peaks;
use super::planner::layout::{BrokerFacts, BrokerLoad, Difference, Layout, Mobility, PartitionFacts, Reason};
use super::planner::rounds;
use super::settings::{self, Initiative, Settings};
use super::survey::{Survey, room_bytes};
use highwater_ids::*;
use highwater_metadata::balance::{BalanceMove, BrokerBalance, LoadReport, PlanReport};
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use indicatif::BinaryBytes;
use std::collections::{BTreeMap, HashMap};

/// The history that keeps the balancer's own plans calm.
#[derive(Default)]
pub(crate) struct History {
    pub peaks: Peaks,
    /// The partitions that were copied lately, each with the time at which its rest ends.
    pub resting: HashMap<TopicPartition, i64>,
}

/// A whole plan.
#[derive(Debug, Default)]
pub(crate) struct Proposal {
    pub moves: Vec<BalanceMove>,
    pub brokers: Vec<BrokerBalance>,
    pub remarks: Vec<String>,
}

impl Proposal {
    /// Plans from the placement after the moves under way. With a history the plan is the balancer's, else an operator's.
    pub(crate) fn new(
        image: &Image,
        survey: &Survey,
        settings: &Settings,
        history: Option<&History>,
        now_ms: i64,
    ) -> Proposal {
        let initiative = if history.is_some() { Initiative::Balancer } else { Initiative::Operator };
        // A broker that was removed by force may still be a replica.
        let mut ids: Vec<BrokerId> = image.brokers.keys().chain(image.replicas_on.keys()).copied().collect();
        ids.sort_unstable();
        ids.dedup();
        let mut layout = Layout { brokers: broker_facts(image, survey, settings, &ids), partitions: Vec::new() };
        let mut places: Vec<(&Topic, TopicPartition)> = Vec::new();
        for (topic_number, topic) in image.topics.values().enumerate() {
            let stays = settings::stays(image, topic, initiative, now_ms);
            for (number, partition) in (0..).zip(topic.partitions.iter()) {
                let id = TopicPartition::new(topic.id, number);
                let replicas = partition.target().iter().filter_map(|broker| ids.binary_search(broker).ok()).collect();
                let mobility = match history {
                    _ if stays || partition.reassignment.is_some() => Mobility::Pinned,
                    Some(history) if history.resting.contains_key(&id) => Mobility::Resting,
                    _ => Mobility::Free,
                };
                let bytes = history.map_or_else(|| size_of(survey, id), |history| history.peaks.of(id));
                layout.partitions.push(PartitionFacts { topic: topic_number, replicas, bytes, mobility });
                places.push((topic.as_ref(), id));
            }
        }
        let planned = rounds::plan(&layout, settings.tolerance);
        let named = |replicas: &[usize]| -> Vec<BrokerId> { replicas.iter().map(|broker| ids[*broker]).collect() };
        let moves = planned.iter().map(|planned| {
            let (topic, id) = places[planned.partition];
            BalanceMove {
                partition: id,
                topic: topic.name.clone(),
                from: named(&layout.partitions[planned.partition].replicas),
                to: named(&planned.replicas),
                replica_bytes: size_of(survey, id),
                reason: in_words(image, &ids, planned.reason),
                began_ms: None,
                ended_ms: None,
                cancelled: false,
            }
        });
        let (moves, now) = (moves.collect(), layout.loads());
        layout.apply(&planned);
        let loads = ids.iter().zip(now).zip(layout.loads());
        let brokers = loads.map(|((id, now), then)| BrokerBalance { broker: *id, now: load(now), planned: load(then) });
        Proposal { moves, brokers: brokers.collect(), remarks: remarks(image, survey, settings, initiative, now_ms) }
    }

    pub(crate) fn report(&self, limit: usize) -> PlanReport {
        PlanReport {
            listed: self.moves.iter().take(limit).cloned().collect(),
            moves: self.moves.len() as u64,
            bytes: self.moves.iter().map(BalanceMove::bytes).sum(),
            brokers: self.brokers.clone(),
            remarks: self.remarks.clone(),
        }
    }
}

fn size_of(survey: &Survey, id: TopicPartition) -> u64 {
    survey.sizes.get(&id).copied().unwrap_or(0)
}

fn load(BrokerLoad { replicas, leaders, bytes }: BrokerLoad) -> LoadReport {
    LoadReport { replicas, leaders, bytes }
}

fn rack_of(image: &Image, broker: BrokerId) -> Option<&str> {
    image.brokers.get(&broker)?.registration.rack.as_deref()
}

fn broker_facts(image: &Image, survey: &Survey, settings: &Settings, ids: &[BrokerId]) -> Vec<BrokerFacts> {
    let mut racks = BTreeMap::new();
    let facts = ids.iter().enumerate().map(|(number, id)| BrokerFacts {
        rack: rack_of(image, *id).map_or(number, |rack| *racks.entry(rack).or_insert(number)),
        takes_part: image.brokers.get(id).is_some_and(|broker| broker.takes_replicas()),
        room_bytes: survey.disks.get(id).map_or(0, |folders| room_bytes(folders, settings.disk_free_percent)),
    });
    facts.collect()
}

fn in_words(image: &Image, ids: &[BrokerId], reason: Reason) -> String {
    match reason {
        Reason::Rack { from, to } => {
            let rack = rack_of(image, ids[from]).unwrap_or_default();
            format!("racks: rack {rack} has several of its replicas, and broker {} is in another", ids[to])
        }
        Reason::Replicas(Difference { from, to, from_load, to_load }) => {
            format!("replicas: broker {} has {from_load}, broker {} has {to_load}", ids[from], ids[to])
        }
        Reason::Bytes(Difference { from, to, from_load, to_load }) => {
            let (high, low) = (BinaryBytes(from_load), BinaryBytes(to_load));
            format!("bytes: broker {} holds {high}, broker {} holds {low}", ids[from], ids[to])
        }
        Reason::Exchange { from, to } => {
            format!("bytes: broker {} gets a larger replica from broker {} in exchange", ids[from], ids[to])
        }
        Reason::Leaders(Difference { from, to, from_load, to_load }) => {
            format!("leaders: broker {} leads {from_load}, broker {} leads {to_load}", ids[from], ids[to])
        }
    }
}

/// Returns the reasons why the brokers may stay uneven.
fn remarks(image: &Image, survey: &Survey, settings: &Settings, initiative: Initiative, now_ms: i64) -> Vec<String> {
    let mut remarks = Vec::from_iter(survey.gap.clone());
    for (id, broker) in &image.brokers {
        let room = survey.disks.get(id).map(|folders| room_bytes(folders, settings.disk_free_percent));
        let state = match room {
            _ if !broker.is_active() => "is down",
            _ if broker.draining => "is drained",
            Some(0) => "has too little free disk space (see highwater.balance.disk.free.percent)",
            _ => continue,
        };
        remarks.push(format!("broker {id} {state}"));
    }
    let mut count = |what: &str, is_counted: &dyn Fn(&Topic) -> bool| {
        let mut topics = image.topics.values().filter(|topic| is_counted(topic));
        remarks.extend(topics.next().map(|first| match topics.count() {
            0 => format!("topic {} is {what}", first.name),
            more => format!("topic {} and {more} more are {what}", first.name),
        }));
    };
    count("pinned", &|topic| settings::is_pinned(image, topic));
    if initiative == Initiative::Balancer {
        count("held after a placement by hand", &|topic| notes::is_held(image, topic.id, now_ms));
    }
    remarks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::planner::layout::Tolerance;
    use crate::replica_states::FolderSpace;
    use crate::testing::{image_with, topic};
    use highwater_config::topic::PINNED;
    use highwater_metadata::command::ConfigResource;

    #[test]
    fn held_topics_move_only_on_request_and_pinned_ones_and_full_disks_never() {
        let tolerance = Tolerance { percent: 10, bytes: 0 };
        let settings = Settings { enabled: true, tolerance, moves_max: 8, disk_free_percent: 10, hold_ms: 0 };
        let disk = |usable_bytes| vec![FolderSpace { total_bytes: 1_000, usable_bytes, is_full: false }];
        let disks = [(BrokerId(1), disk(900)), (BrokerId(7), disk(900))].into();
        let mut survey = Survey { disks, ..Survey::default() };
        let mut image = image_with(&[1, 7]);
        let id = topic(&mut image, "t", 1, &[&[1], &[1]]);
        image.apply(RaftIndex(1), &notes::hold(&image, [id], 0, 100)[0]);
        let history = History::default();
        let held = Proposal::new(&image, &survey, &settings, Some(&history), 99);
        assert!(held.moves.is_empty() && held.remarks == ["topic t is held after a placement by hand"], "{held:?}");
        assert_eq!(Proposal::new(&image, &survey, &settings, Some(&history), 100).moves.len(), 1);

        let asked = Proposal::new(&image, &survey, &settings, None, 0);
        assert_eq!(asked.moves[0].to, [BrokerId(7)]);
        assert_eq!(asked.moves[0].reason, "replicas: broker 1 has 2, broker 7 has 0");
        assert_eq!(asked.brokers[1].planned, LoadReport { replicas: 1, leaders: 1, bytes: 0 });

        let mut pinned = image.clone();
        let own = [(PINNED.to_string(), "true".to_string())].into_iter().collect();
        pinned.configs.overrides.insert(ConfigResource::Topic("t".into()), own);
        assert!(Proposal::new(&pinned, &survey, &settings, None, 0).moves.is_empty());
        survey.disks.insert(BrokerId(7), disk(99));
        let full = Proposal::new(&image, &survey, &settings, None, 0);
        assert!(full.moves.is_empty() && full.remarks[0].contains("broker 7 has too little"), "{full:?}");
    }
}

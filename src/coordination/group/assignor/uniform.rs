//! Gives every member about as many partitions as any other, and moves as few as possible.
//!
//! The first step decides only how many partitions of each class a member gets. Members keep their present numbers, and
//! free partitions go to the member with the fewest. Then partitions move until no two members differ by two or more.
//!
//! The second step decides which partitions these are. Members near a replica come first, and the others take turns, so
//! that each topic is spread.

use super::classes::TopicClass;
use super::problem::{Owned, Subscriber, Topics};
use highwater_ids::TopicId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

type Partitions = Vec<(TopicId, i32)>;

/// A guard that is never reached: each round but the last makes the loads more even.
const ROUNDS_MAX: usize = 1_000;

/// One class of topics while it is being assigned. Members are identified by their position in `class.members`.
struct ClassShares<'a> {
    class: &'a TopicClass,
    /// The partitions of the class that each member keeps, in ascending order.
    held: Vec<Partitions>,
    free: Partitions,
    /// Number of partitions that each member is to have.
    counts: Vec<usize>,
}

/// The class of a topic, by its index, and which of the topic's partitions have an owner.
struct TopicOwnership {
    class: usize,
    taken: Vec<bool>,
}

pub(crate) fn assign(members: &[Subscriber<'_>], topics: &Topics, classes: &[TopicClass]) -> Vec<Owned> {
    let mut shares = retain(members, topics, classes);
    let mut loads = vec![0; members.len()];
    for share in &shares {
        for (position, member) in share.class.members.iter().enumerate() {
            loads[*member] += share.counts[position];
        }
    }
    shares.iter_mut().for_each(|share| share.distribute_free(&mut loads));
    for _ in 0..ROUNDS_MAX {
        // Every class has a turn in each round.
        let moved: usize = shares.iter_mut().map(|share| usize::from(share.balance(&mut loads))).sum();
        if moved == 0 {
            break;
        }
    }
    let mut targets = vec![Owned::new(); members.len()];
    for share in shares {
        share.choose_partitions(members, topics, &mut targets);
    }
    targets
}

/// Collects the partitions that members hold and may keep. A partition that two members claim stays with the first.
fn retain<'a>(members: &[Subscriber<'_>], topics: &Topics, classes: &'a [TopicClass]) -> Vec<ClassShares<'a>> {
    let mut places: BTreeMap<TopicId, TopicOwnership> = BTreeMap::new();
    let mut shares: Vec<ClassShares<'a>> = classes.iter().map(ClassShares::new).collect();
    for (class, topic) in classes.iter().enumerate().flat_map(|(i, class)| class.topics.iter().map(move |t| (i, t))) {
        let count = usize::try_from(topics[topic].partitions).unwrap_or(0);
        places.insert(*topic, TopicOwnership { class, taken: vec![false; count] });
    }
    for (member, subscriber) in members.iter().enumerate() {
        for (topic, partitions) in subscriber.held {
            let Some(place) = places.get_mut(topic) else { continue };
            let share = &mut shares[place.class];
            let Ok(position) = share.class.members.binary_search(&member) else { continue };
            for partition in partitions {
                let taken = usize::try_from(*partition).ok().and_then(|index| place.taken.get_mut(index));
                if let Some(taken) = taken.filter(|taken| !**taken) {
                    *taken = true;
                    share.held[position].push((*topic, *partition));
                    share.counts[position] += 1;
                }
            }
        }
    }
    for (topic, place) in places {
        let free = (0..).zip(&place.taken).filter(|(_, taken)| !**taken).map(|(partition, _)| (topic, partition));
        shares[place.class].free.extend(free);
    }
    shares
}

impl<'a> ClassShares<'a> {
    fn new(class: &'a TopicClass) -> ClassShares<'a> {
        let size = class.members.len();
        ClassShares { class, held: vec![Vec::new(); size], free: Vec::new(), counts: vec![0; size] }
    }

    /// Gives free partitions to the member with the fewest partitions of all classes together.
    fn distribute_free(&mut self, loads: &mut [usize]) {
        let order = self.class.members.iter().enumerate().map(|(position, member)| Reverse((loads[*member], position)));
        let mut least: BinaryHeap<_> = if self.free.is_empty() { return } else { order.collect() };
        for _ in &self.free {
            let mut top = least.peek_mut().expect("a class has members");
            top.0.0 += 1;
            let position = top.0.1;
            self.counts[position] += 1;
            loads[self.class.members[position]] += 1;
        }
    }

    /// Moves partitions from the member with the most to the one with the fewest, while they differ by two or more.
    /// Returns true if any moved.
    fn balance(&mut self, loads: &mut [usize]) -> bool {
        let own = || self.class.members.iter().enumerate().map(|(position, member)| (loads[*member], position));
        let most = own().filter(|(_, position)| self.counts[*position] > 0).max();
        let least = own().min();
        if most.zip(least).is_none_or(|(most, least)| most.0 < least.0 + 2) {
            return false;
        }
        let mut all: BTreeSet<(usize, usize)> = own().collect();
        let mut givers: BTreeSet<(usize, usize)> = own().filter(|(_, position)| self.counts[*position] > 0).collect();
        while let (Some(most), Some(least)) = (givers.last().copied(), all.first().copied()) {
            if most.0 < least.0 + 2 {
                break;
            }
            for (was, now) in [(most, most.0 - 1), (least, least.0 + 1)] {
                all.remove(&was);
                givers.remove(&was);
                let position = was.1;
                if now > was.0 {
                    self.counts[position] += 1
                } else {
                    self.counts[position] -= 1
                }
                loads[self.class.members[position]] = now;
                all.insert((now, position));
                if self.counts[position] > 0 {
                    givers.insert((now, position));
                }
            }
        }
        true
    }

    /// Chooses the partitions of each member, now that their numbers are decided.
    fn choose_partitions(mut self, members: &[Subscriber<'_>], topics: &Topics, targets: &mut [Owned]) {
        let rack = |position: usize| members[self.class.members[position]].rack;
        let is_near = |position: usize, (topic, partition): (TopicId, i32)| {
            let racks = usize::try_from(partition).ok().and_then(|index| topics[&topic].racks.get(index));
            rack(position).zip(racks).is_some_and(|(rack, racks)| racks.contains(rack))
        };
        for position in 0..self.held.len() {
            let surplus = self.held[position].len().saturating_sub(self.counts[position]);
            let (kept, taken) =
                take_surplus(std::mem::take(&mut self.held[position]), surplus, |one| is_near(position, one));
            self.held[position] = kept;
            self.free.extend(taken);
        }
        self.free.sort_unstable();
        let mut room: Vec<usize> = self.counts.iter().zip(&self.held).map(|(count, held)| count - held.len()).collect();
        let free = self.assign_by_rack(rack, topics, &mut room);
        let mut turn: VecDeque<usize> = (0..room.len()).filter(|position| room[*position] > 0).collect();
        for partition in free {
            let position = turn.pop_front().expect("the counts add up to the partitions");
            self.held[position].push(partition);
            room[position] -= 1;
            if room[position] > 0 {
                turn.push_back(position);
            }
        }
        for (position, held) in self.held.into_iter().enumerate() {
            let target = &mut targets[self.class.members[position]];
            for (topic, partition) in held {
                target.entry(topic).or_default().push(partition);
            }
        }
    }

    /// Gives free partitions to members in the same rack as a replica. Of several such racks, the one with the most
    /// room gets the partition. Returns the partitions that are left.
    fn assign_by_rack<'r>(
        &mut self,
        rack: impl Fn(usize) -> Option<&'r str>,
        topics: &Topics,
        room: &mut [usize],
    ) -> Partitions {
        let mut racks: BTreeMap<&str, (usize, VecDeque<usize>)> = BTreeMap::new();
        for position in (0..room.len()).filter(|position| room[*position] > 0) {
            if let Some(rack) = rack(position) {
                let (total, turn) = racks.entry(rack).or_default();
                *total += room[position];
                turn.push_back(position);
            }
        }
        let free = std::mem::take(&mut self.free);
        if racks.is_empty() {
            return free;
        }
        let mut left = Vec::new();
        for (topic, partition) in free {
            let near = usize::try_from(partition).ok().and_then(|index| topics[&topic].racks.get(index));
            let near = near.into_iter().flatten().filter_map(|rack| Some((racks.get(rack.as_str())?.0, rack.as_str())));
            let Some((_, best)) = near.filter(|(total, _)| *total > 0).max_by_key(|(total, _)| *total) else {
                left.push((topic, partition));
                continue;
            };
            let (total, turn) = racks.get_mut(best).expect("it was found there");
            let position = turn.pop_front().expect("a rack with room has a member with room");
            *total -= 1;
            room[position] -= 1;
            if room[position] > 0 {
                turn.push_back(position);
            }
            self.held[position].push((topic, partition));
        }
        left
    }
}

/// Takes `surplus` partitions from a member: first those far from it, then the others, evenly over its topics. Returns
/// the kept and the taken ones.
fn take_surplus(
    held: Partitions,
    surplus: usize,
    is_near: impl Fn((TopicId, i32)) -> bool,
) -> (Partitions, Partitions) {
    if surplus == 0 {
        return (held, Vec::new());
    }
    let (near, far): (Vec<_>, Vec<_>) = held.into_iter().partition(|one| is_near(*one));
    let from_far = surplus.min(far.len());
    let (mut kept, mut shed) = take_evenly(far, from_far);
    let (kept_near, shed_near) = take_evenly(near, surplus - from_far);
    kept.extend(kept_near);
    shed.extend(shed_near);
    (kept, shed)
}

/// Takes `count` partitions at even distances. Returns the rest and the taken ones.
fn take_evenly(all: Partitions, count: usize) -> (Partitions, Partitions) {
    let size = all.len();
    let (taken, rest): (Vec<_>, Vec<_>) =
        all.into_iter().enumerate().partition(|(index, _)| (index + 1) * count / size > index * count / size);
    let values = |list: Vec<(usize, (TopicId, i32))>| list.into_iter().map(|(_, one)| one).collect();
    (values(rest), values(taken))
}

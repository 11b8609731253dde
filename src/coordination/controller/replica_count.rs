//! Gives the partitions of a topic another number of replicas. Pure and deterministic.
//!
//! A partition only gains replicas or only loses some, so nothing is copied without need. The choice goes by these
//! goals, in order: whole copies, different racks, brokers that take replicas, and equal shares of the topic.

use highwater_ids::BrokerId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Bounds the search for chains in a huge topic. Each search counts once for each partition.
const SEARCHED_PARTITIONS_MAX: usize = 2_000_000;

#[derive(Clone, Debug, Default)]
pub struct BrokerFacts {
    pub rack: Option<String>,
    pub takes_replicas: bool,
    /// The replicas of all topics. They decide between brokers with equal shares of this topic.
    pub replicas: u64,
}

#[derive(Clone, Debug)]
pub struct PartitionFacts {
    pub replicas: Vec<BrokerId>,
    /// The replicas that are known to have all acknowledged records.
    pub whole: Vec<BrokerId>,
    pub wanted: usize,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CountError {
    #[error(
        "partition {partition} can have {most} replicas at most; brokers that are down, drained, full or failing get \
         no new ones"
    )]
    TooFewBrokers { partition: usize, most: usize },
    #[error(
        "no in-sync replica of partition {0} responds from a sound disk, so none can be dropped safely; mend that first"
    )]
    NoWholeCopy(usize),
}

/// Returns the new replicas of each partition. Those that stay keep their order, and come first.
pub fn change(
    brokers: &BTreeMap<BrokerId, BrokerFacts>,
    partitions: &[PartitionFacts],
) -> Result<Vec<Vec<BrokerId>>, CountError> {
    let choices = partitions.iter().enumerate().map(|(index, facts)| Choice::open(brokers, index, facts));
    let mut draft = Draft { choices: choices.collect::<Result<_, _>>()?, shares: BTreeMap::new() };
    draft.fill();
    // The first round keeps the preferred leaders. The second drops one only where the shares need that.
    for keeps_leaders in [true, false] {
        draft.swap_directly(keeps_leaders);
        for _ in 0..SEARCHED_PARTITIONS_MAX / partitions.len().max(1) {
            let Some(chain) = draft.find_chain(keeps_leaders) else { break };
            chain.into_iter().for_each(|swap| draft.apply(swap));
        }
    }
    Ok(draft.choices.into_iter().map(Choice::into_replicas).collect())
}

/// The replicas of one partition while they are chosen.
struct Choice<'a> {
    brokers: &'a BTreeMap<BrokerId, BrokerFacts>,
    facts: &'a PartitionFacts,
    /// The brokers to choose from. A chosen broker that is not among them stays in any case.
    options: Vec<BrokerId>,
    chosen: Vec<BrokerId>,
}

impl<'a> Choice<'a> {
    fn open(
        brokers: &'a BTreeMap<BrokerId, BrokerFacts>,
        index: usize,
        facts: &'a PartitionFacts,
    ) -> Result<Choice<'a>, CountError> {
        if facts.wanted < facts.replicas.len() {
            let choice = Choice { brokers, facts, options: facts.replicas.clone(), chosen: Vec::new() };
            return if facts.whole.is_empty() { Err(CountError::NoWholeCopy(index)) } else { Ok(choice) };
        }
        let takers = brokers.iter().filter(|(id, broker)| broker.takes_replicas && !facts.replicas.contains(id));
        let options: Vec<BrokerId> = takers.map(|(id, _)| *id).collect();
        match facts.replicas.len() + options.len() {
            most if most < facts.wanted => Err(CountError::TooFewBrokers { partition: index, most }),
            _ => Ok(Choice { brokers, facts, options, chosen: facts.replicas.clone() }),
        }
    }

    fn unchosen(&self) -> impl Iterator<Item = BrokerId> {
        self.options.iter().copied().filter(|broker| !self.chosen.contains(broker))
    }

    /// Ranks `broker` beside the chosen replicas other than `replaced`. Lower is better.
    fn drawbacks(&self, broker: BrokerId, replaced: BrokerId) -> (bool, usize, bool) {
        let rack = |id: &BrokerId| self.brokers.get(id).and_then(|facts| facts.rack.as_ref());
        let others = self.chosen.iter().filter(|other| **other != replaced);
        let in_same_rack = rack(&broker).map_or(0, |own| others.filter(|other| rack(other) == Some(own)).count());
        let takes_replicas = self.brokers.get(&broker).is_some_and(|facts| facts.takes_replicas);
        (!self.facts.whole.contains(&broker), in_same_rack, !takes_replicas)
    }

    /// Returns the brokers that are as good for this partition as the chosen broker `from`.
    fn substitutes(&self, from: BrokerId, keeps_leader: bool) -> impl Iterator<Item = BrokerId> {
        let is_kept = keeps_leader && self.facts.replicas.first() == Some(&from);
        let may_go = !is_kept && self.chosen.contains(&from) && self.options.contains(&from);
        let present = may_go.then(|| self.drawbacks(from, from));
        present
            .into_iter()
            .flat_map(move |present| self.unchosen().filter(move |to| self.drawbacks(*to, from) == present))
    }

    fn into_replicas(mut self) -> Vec<BrokerId> {
        self.chosen
            .sort_by_key(|broker| self.facts.replicas.iter().position(|old| old == broker).unwrap_or(usize::MAX));
        self.chosen
    }
}

#[derive(Clone, Copy)]
struct Swap {
    partition: usize,
    from: BrokerId,
    to: BrokerId,
}

struct Draft<'a> {
    choices: Vec<Choice<'a>>,
    /// The chosen replicas on each broker.
    shares: BTreeMap<BrokerId, usize>,
}

impl Draft<'_> {
    fn share(&self, broker: BrokerId) -> usize {
        self.shares.get(&broker).copied().unwrap_or(0)
    }

    fn fill(&mut self) {
        for broker in self.choices.iter().flat_map(|choice| &choice.chosen) {
            *self.shares.entry(*broker).or_default() += 1;
        }
        for choice in &mut self.choices {
            for _ in choice.chosen.len()..choice.facts.wanted {
                let best = choice.unchosen().min_by_key(|broker| {
                    let follows = choice.facts.replicas.first() != Some(broker);
                    let replicas = choice.brokers.get(broker).map(|facts| facts.replicas);
                    (choice.drawbacks(*broker, *broker), follows, self.shares.get(broker).copied(), replicas)
                });
                let best = best.expect("a choice is opened only with enough options");
                choice.chosen.push(best);
                *self.shares.entry(best).or_default() += 1;
            }
        }
    }

    /// Does most of the evening out in one pass, because each chain takes a pass of its own.
    fn swap_directly(&mut self, keeps_leaders: bool) {
        for partition in 0..self.choices.len() {
            for from in self.choices[partition].chosen.clone() {
                let to = self.choices[partition].substitutes(from, keeps_leaders).min_by_key(|to| self.share(*to));
                if let Some(to) = to.filter(|to| self.share(*to) + 1 < self.share(from)) {
                    self.apply(Swap { partition, from, to });
                }
            }
        }
    }

    /// Finds swaps that pass one replica from a broker to another with at least two fewer. The chain is a shortest one,
    /// so two of its swaps in the same partition do not disturb each other.
    fn find_chain(&self, keeps_leaders: bool) -> Option<Vec<Swap>> {
        let mut sources: Vec<BrokerId> = self.shares.keys().copied().collect();
        sources.sort_by_key(|broker| Reverse(self.share(*broker)));
        // A broker that was of no use to a fuller source is of no use to the next one.
        let mut seen = BTreeSet::new();
        for source in sources {
            let mut queue = VecDeque::from_iter(seen.insert(source).then_some((source, Vec::new())));
            while let Some((from, chain)) = queue.pop_front() {
                for (partition, choice) in self.choices.iter().enumerate() {
                    for to in choice.substitutes(from, keeps_leaders).filter(|to| seen.insert(*to)) {
                        let chain = [&chain[..], &[Swap { partition, from, to }]].concat();
                        if self.share(to) + 1 < self.share(source) {
                            return Some(chain);
                        }
                        queue.push_back((to, chain));
                    }
                }
            }
        }
        None
    }

    fn apply(&mut self, Swap { partition, from, to }: Swap) {
        let chosen = &mut self.choices[partition].chosen;
        chosen.retain(|broker| *broker != from);
        chosen.push(to);
        *self.shares.entry(from).or_default() -= 1;
        *self.shares.entry(to).or_default() += 1;
    }
}

#[cfg(test)]
mod tests;

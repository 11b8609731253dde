//! Checks how one command has changed the brokers and partitions of the image (replication.md, rules 1 and 7 to 12).

use crate::machine::seam;
use crate::report;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::command::{Command, ElectionReason};
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition;
use std::collections::BTreeSet;

/// One partition before and after a command.
struct Transition<'a> {
    id: TopicPartition,
    topic: &'a str,
    old: &'a Partition,
    new: &'a Partition,
    before: &'a Image,
    after: &'a Image,
    command: Option<&'a Command>,
}

/// Operators may ask for unclean elections in `unclean_topics`.
pub(super) fn check(before: &Image, command: Option<&Command>, after: &Image, unclean_topics: &BTreeSet<String>) {
    check_brokers(before, command, after);
    for topic in after.topics.values() {
        for (number, new) in (0..).zip(&topic.partitions) {
            let id = TopicPartition::new(topic.id, number);
            let old = before.partition(id).unwrap_or(new);
            let transition = Transition { id, topic: &topic.name, old, new, before, after, command };
            let is_asked_for = unclean_topics.contains(&topic.name);
            if let Some(rule) = transition.broken_state().or_else(|| transition.broken_change(is_asked_for)) {
                let evidence = format!("{}-{number}: {rule}\n  {old:?}\n  {new:?}\n  {command:?}", topic.name);
                report::fail("wrong transition", evidence);
            }
        }
    }
}

pub(super) fn is_eligible(partition: &Partition, broker: BrokerId) -> bool {
    partition.isr.contains(&broker) || partition.elr.contains(&broker)
}

/// Returns the first rule that does not hold.
pub(super) fn first_broken<const N: usize>(rules: [(bool, &'static str); N]) -> Option<&'static str> {
    rules.into_iter().find(|(holds, _)| !holds).map(|(_, rule)| rule)
}

impl Transition<'_> {
    fn min_isr(&self) -> usize {
        self.after.effective_min_isr(self.topic, self.new.counted_replicas())
    }

    fn broken_state(&self) -> Option<&'static str> {
        let Partition { replicas, isr, elr, leader, .. } = self.new;
        let eligible = || isr.iter().chain(elr);
        first_broken([
            (eligible().all(|it| replicas.contains(it)), "only replicas are eligible"),
            (!elr.iter().any(|it| isr.contains(it)), "no replica is in both the ISR and the ELR"),
            (elr.is_empty() || isr.len() < self.min_isr(), "an ISR with its minimum empties the ELR"),
            (leader.is_none_or(|leader| isr.contains(&leader)), "the leader is in the ISR"),
            (leader.is_none() || isr.iter().all(|it| self.after.is_alive(*it)), "a led ISR has no fenced broker"),
            (leader.is_some() || !eligible().any(|it| self.after.is_active(*it)), "an eligible live replica leads"),
            (self.loser().is_none_or(|it| !is_eligible(self.new, it)), "a replica that lost data is not eligible"),
            (!self.has_new_fork() || self.may_have_lost_records(), "only a loss of records sets groups back"),
        ])
    }

    fn has_new_fork(&self) -> bool {
        let newest = |image: &Image| image.forks(self.id).last().map(|fork| fork.epoch);
        self.before.partition(self.id).is_some() && newest(self.after) > newest(self.before)
    }

    /// A failover may come before a link has copied all records, and tiering may end without its bucket.
    fn may_have_lost_records(&self) -> bool {
        self.new.unclean_epoch != self.old.unclean_epoch
            || self.before.mirrors.partition(self.id).is_some()
            || self.before.tiers.partitions.get(&self.id) != self.after.tiers.partitions.get(&self.id)
    }

    fn broken_change(&self, is_unclean_asked_for: bool) -> Option<&'static str> {
        let Transition { old, new, .. } = *self;
        if old == new {
            return None;
        }
        let (has_forked, has_shrunk) = (new.unclean_epoch != old.unclean_epoch, self.removed().next().is_some());
        let (joined, has_new_epoch) =
            (new.isr.iter().any(|it| !old.isr.contains(it)), new.leader_epoch > old.leader_epoch);
        let has_gained = new.isr.iter().chain(&new.elr).any(|it| !is_eligible(old, *it));
        let mut dropped =
            old.isr.iter().chain(&old.elr).filter(|it| new.replicas.contains(it) && !is_eligible(new, **it));
        let is_reported = matches!(self.command, Some(Command::ReportDamage { .. } | Command::ReportLoss { .. }));
        let is_cancelled = || new.replicas == old.original();
        let was_led = old.leader.is_some() && new.leader == old.leader;
        if new.isr.len() < self.min_isr() && old.isr.len() > new.isr.len() {
            seam::reach("ISR below its minimum");
        }
        first_broken([
            (new.partition_epoch > old.partition_epoch, "each change raises the partition epoch"),
            (new.leader_epoch >= old.leader_epoch, "a leader epoch never falls"),
            (has_new_epoch || (new.leader == old.leader && !has_shrunk), "a new leader or a removal begins an epoch"),
            (has_new_epoch || !is_reported || new.leader.is_none(), "a report of damage begins an epoch"),
            (!has_forked || self.may_fork(is_unclean_asked_for), "records are given up only where that is allowed"),
            (has_forked || !(has_gained || (joined && was_led)) || self.is_proposed(), "only a proposal adds replicas"),
            (!matches!(self.command, Some(Command::AlterIsr { .. })) || self.is_proposed(), "a proposal is current"),
            (
                has_forked || new.isr.len() >= self.min_isr() || dropped.all(|it| self.may_lose_trust(*it)),
                "below the minimum ISR, a replica stays eligible",
            ),
            (
                !has_shrunk || new.reassignment.is_some() || is_cancelled() || new.isr.len() >= self.min_isr(),
                "a move completes only with the minimum ISR",
            ),
            (
                !has_shrunk
                    || new.reassignment.is_some()
                    || is_cancelled()
                    || new.replicas.iter().all(|it| old.original().contains(it) || new.isr.contains(it)),
                "a move completes only when the added replicas are in sync",
            ),
            (
                !has_shrunk || new.isr.len() + new.elr.len() > 0 || old.isr.len() + old.elr.len() == 0,
                "a move keeps a whole replica",
            ),
        ])
    }

    fn removed(&self) -> impl Iterator<Item = &BrokerId> {
        self.old.replicas.iter().filter(|broker| !self.new.replicas.contains(broker))
    }

    /// Whether the command is a proposal of the present leader, with present epochs and live members.
    fn is_proposed(&self) -> bool {
        let Some(Command::AlterIsr { broker, epoch, proposals }) = self.command else { return false };
        let is_current =
            |broker, epoch| self.before.brokers.get(broker).is_some_and(|it| it.epoch == epoch && !it.fenced);
        proposals.iter().filter(|proposal| proposal.partition == self.id).any(|proposal| {
            let may_be_member = |member| self.old.isr.contains(member) || self.before.is_active(*member);
            (proposal.leader_epoch, proposal.partition_epoch) == (self.old.leader_epoch, self.old.partition_epoch)
                && self.old.leader == Some(*broker)
                && is_current(broker, *epoch)
                && proposal.isr.iter().all(|(member, epoch)| is_current(member, *epoch) && may_be_member(member))
                && self.new.isr.iter().all(|member| proposal.isr.iter().any(|(proposed, _)| proposed == member))
        })
    }

    fn may_fork(&self, is_asked_for: bool) -> bool {
        match self.command {
            Some(Command::ElectLeaders { elections }) => elections.iter().any(|election| {
                let config = self.before.configs.of_topic(self.topic).get("unclean.leader.election.enable").cloned();
                let is_allowed = self.old.leader.is_none() && (is_asked_for || config.as_deref() == Some("true"));
                (election.partition, election.partition_epoch) == (self.id, self.old.partition_epoch)
                    && (election.reason == ElectionReason::Damaged || is_allowed)
            }),
            Some(Command::RegisterBroker(_)) => self.old.original().len() == 1,
            Some(Command::ChangeMirrors { .. }) => self.after.mirrors.is_read_only(self.id.topic),
            _ => false,
        }
    }

    /// Returns the broker whose registration tells that it has lost records of this partition.
    fn loser(&self) -> Option<BrokerId> {
        let Some(Command::RegisterBroker(new)) = self.command else { return None };
        let Some(old) = self.before.brokers.get(&new.broker).map(|old| &old.registration) else {
            return Some(new.broker);
        };
        let has_lost_cache = old.boot_id != new.boot_id
            && !new.clean_stop
            && self.before.configs.is_page_cache(self.topic)
            && self.old.original().len() > 1
            && !self.before.is_registered_before_recovery(new.broker);
        let has_lost = old.directory != new.directory || new.data_lost || has_lost_cache;
        (has_lost && old.incarnation != new.incarnation).then_some(new.broker)
    }

    fn may_lose_trust(&self, replica: BrokerId) -> bool {
        match self.command {
            Some(Command::ReportDamage { broker, .. } | Command::ReportLoss { broker, .. }) => *broker == replica,
            Some(Command::SetConfigs { .. }) => self.before.configs.is_page_cache(self.topic),
            _ => self.loser() == Some(replica),
        }
    }
}

fn check_brokers(before: &Image, command: Option<&Command>, after: &Image) {
    for (id, new) in &after.brokers {
        let Some(old) = before.brokers.get(id).filter(|old| *old != new) else { continue };
        let is_named = match command {
            Some(Command::FenceBrokers { brokers, .. }) => brokers.contains(&(*id, old.epoch)),
            Some(Command::UnfenceBroker { broker, epoch }) => (broker, *epoch) == (id, old.epoch) && !old.shutting_down,
            Some(Command::BeginShutdown { broker, epoch }) => (broker, *epoch) == (id, old.epoch),
            Some(Command::RegisterBroker(_)) => {
                new.fenced && new.epoch > old.epoch && new.registration.incarnation != old.registration.incarnation
            }
            _ => (new.epoch, new.fenced) == (old.epoch, old.fenced),
        };
        if !is_named {
            report::fail("wrong transition", format_args!("broker {id}\n  {old:?}\n  {new:?}\n  {command:?}"));
        }
    }
}

//! Restores a group from the metadata image when its coordinator moves. Members and epochs stay the same, and sessions
//! start anew.

use super::group::Group;
use super::member::Member;
use super::regex::Pattern;
use super::visibility::Visibility;
use super::{reconcile, target};
use crate::assignor::Assignor;
use crate::draft::Draft;
use crate::settings::Rules;
use crate::timers::Millis;
use crate::upkeep::Upkeep;
use highwater_ids::TopicId;
use highwater_metadata::group_change::*;
use highwater_metadata::image::{Image, groups};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Group {
    /// Restores a group from its stored state. The caller calls [`Group::topics_changed`] next, which finds the topics
    /// that changed while there was no coordinator.
    pub(crate) fn restore(name: &str, rules: Rules, stored: &groups::Group, image: &Arc<Image>, now: Millis) -> Group {
        let mut group = Group::new(name, rules, stored.header.epoch(), image, now);
        group.core.is_stored = true;
        group.core.draft = Draft::restore(stored);
        let GroupHeader::Consumer { assignment_epoch, topics_hash, assignor, is_whole, .. } = &stored.header else {
            return group;
        };
        group.assignment_epoch = *assignment_epoch;
        group.assignor = Assignor::named(assignor).unwrap_or_default();
        let mut left_behind = Vec::new();
        for (id, member) in &stored.members {
            for blob in member.blobs() {
                group.core.draft.adopt(blob);
            }
            let member = match member.as_ref() {
                GroupMember::Consumer(member) => member.clone(),
                // The write that changed the protocol was torn before it reached this member. The member has not been
                // told, so it keeps its assignment and its previous generation.
                GroupMember::Classic(member) => {
                    left_behind.push(id);
                    let taken = group.to_consumer_member(member.clone());
                    let epoch = (group.core.epoch - 1).max(0);
                    let target = taken.assigned.clone();
                    ConsumerMember { member_epoch: epoch, previous_epoch: epoch, target, ..taken }
                }
                // Only an empty group changes to or from the other types.
                _ => continue,
            };
            if let Some(instance) = &member.instance_id {
                group.statics.insert(instance.clone(), id.clone());
            }
            if let Some(text) = &member.subscribed_regex
                && !group.patterns.contains_key(text)
            {
                let topics = Pattern::recompile(text).map(|pattern| pattern.resolve(image)).unwrap_or_default();
                group.patterns.insert(text.clone(), topics);
            }
            // The former coordinator may have answered the member, so assume that it knows its id.
            let member = Member { stored: member, knows_its_id: true, ..Member::default() };
            if let Some(classic) = &member.stored.classic {
                group.supporters.add(&classic.protocols);
            }
            group.members.insert(id.clone(), member);
            group.count(id);
        }
        left_behind.iter().for_each(|id| group.mark_changed(id));
        group.resolve_double_claims();
        // The image does not hold the epoch since which a member has each partition. The member may not know its last
        // epoch yet, so its commits in the previous one are accepted too. It commits only for partitions that it has.
        let known = group.members.iter().map(|(id, member)| (id.clone(), member.oldest_known_epoch()));
        for (id, epoch) in known.collect::<Vec<_>>() {
            group.own_since(&id, epoch);
        }
        left_behind.into_iter().for_each(|id| group.claim_unrevoked(id));
        if !group.members.is_empty() {
            group.core.empty_check = None;
        }
        group.restart_sessions(now);
        if rules.consumer.has_acls {
            let topics = group.members.values().flat_map(|member| member.stored.target.keys()).copied();
            let visibility = Visibility::Restored(Arc::new(topics.collect()));
            group.members.values_mut().for_each(|member| member.visibility = visibility.clone());
        }
        group.partition_counts = target::partition_counts(&group.members, &group.patterns, image);
        if [*topics_hash, !topics_hash].contains(&group.partition_counts.hash()) {
            group.assigned_counts = group.partition_counts.clone();
        }
        if !is_whole || group.assignment_epoch != group.core.epoch {
            group.core.add_cause(RebalanceReason::CoordinatorMoved);
        } else if group.partition_counts.hash() != *topics_hash && !group.members.is_empty() {
            // The stored hash does not tell which topic changed, so the reason names the first one.
            let first = group.partition_counts.0.keys().next().and_then(|topic| image.topic(*topic));
            let name = first.map(|topic| topic.name.clone()).unwrap_or_default();
            group.core.add_cause(RebalanceReason::PartitionsChanged(name));
        }
        group
    }

    /// Decides between two members that both hold a partition after a torn write. One is the former owner, whose
    /// release was not written. The other was to get the partition, and has not been told. It had reached the epoch of
    /// its target, and the former owner was behind. So the member with the lower epoch keeps the partition, and the
    /// other waits for it.
    fn resolve_double_claims(&mut self) {
        let mut claims: BTreeMap<(TopicId, i32), (i32, String)> = BTreeMap::new();
        let mut wrong: BTreeMap<String, BTreeSet<(TopicId, i32)>> = BTreeMap::new();
        for (id, member) in self.members.iter() {
            for partition in member.held() {
                let claim = (member.stored.member_epoch, id.clone());
                let later = match claims.get_mut(&partition) {
                    Some(held) if claim.0 < held.0 => std::mem::replace(held, claim),
                    Some(_) => claim,
                    None => {
                        claims.insert(partition, claim);
                        continue;
                    }
                };
                wrong.entry(later.1).or_default().insert(partition);
            }
        }
        for (id, partitions) in wrong {
            let Some(member) = self.members.get_mut(&id) else { continue };
            for list in [&mut member.stored.assigned, &mut member.stored.pending_revocation] {
                for (topic, held) in list.iter_mut() {
                    held.retain(|partition| !partitions.contains(&(*topic, *partition)));
                }
                list.retain(|_, held| !held.is_empty());
            }
            if member.stored.state == MemberState::Stable {
                member.stored.state = MemberState::Unreleased;
            }
            self.mark_changed(&id);
        }
        debug_assert!(self.members.values().all(|member| {
            let pending = &member.stored.pending_revocation;
            pending.is_empty() || !reconcile::is_subset(pending, &member.stored.assigned)
        }));
    }
}

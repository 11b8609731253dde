//! Cuts a member's target so that the member always stays within `highwater.group.member.max.bytes`.
//!
//! ```text
//! subscription and names │ assigned │ pending revocation │ target   ≤ the limit, at every step
//! ```

use super::group::Group;
use super::reconcile;
use crate::draft::Draft;
use crate::error::GroupError;
use crate::limits::{MemberPeaks, refuses};
use crate::split::encoded_bytes;
use highwater_metadata::group_change::{ConsumerMember, RebalanceReason, TopicPartitions};
use highwater_telemetry::limits;

/// Returns the member's size in a command, in bytes, with the opaque bytes that it names.
pub(super) fn stored_bytes(id: &str, stored: &ConsumerMember, draft: &Draft) -> usize {
    let named = stored.classic.iter().flat_map(|classic| &classic.protocols);
    let named: usize = named.map(|(_, blob)| draft.bytes(*blob).len() + BLOB_BYTES).sum();
    encoded_bytes(&id) + encoded_bytes(stored) + named
}

/// The approximate size of a blob's id and length.
const BLOB_BYTES: usize = 16;

/// Cuts a target to the topics that the member has room for. Returns it with the number of partitions that are left
/// out. Each topic is kept whole or left out. Topics of the member's last target come first, so that new topics do not
/// push them out.
pub(super) fn cut_to_fit(
    id: &str,
    stored: &ConsumerMember,
    target: TopicPartitions,
    draft: &Draft,
    bytes_max: usize,
) -> (TopicPartitions, usize) {
    let lists = [&stored.assigned, &stored.pending_revocation, &stored.target];
    let rest = stored_bytes(id, stored, draft).saturating_sub(lists.into_iter().map(encoded_bytes).sum());
    let left = bytes_max.saturating_sub(rest);
    // Until the member reaches its target, it is stored with its present partitions and the target. After that it is
    // stored with the target twice: as `assigned` and as `target`.
    let (kept, revoked) = reconcile::overlap_and_rest(&stored.assigned, &target);
    let on_its_way = encoded_bytes(&stored.pending_revocation)
        + encoded_bytes(&stored.assigned).max(encoded_bytes(&kept) + encoded_bytes(&revoked));
    let room = (left / 2).min(left.saturating_sub(on_its_way));
    if encoded_bytes(&target) <= room {
        return (target, 0);
    }
    let mut taken = TopicPartitions::new();
    let (mut bytes, mut left_out) = (LIST_BYTES, 0);
    let (held, new): (Vec<_>, Vec<_>) = target.into_iter().partition(|(topic, _)| stored.target.contains_key(topic));
    for (topic, partitions) in held.into_iter().chain(new) {
        let own = encoded_bytes(&(topic, &partitions));
        if bytes + own > room {
            left_out += partitions.len();
        } else {
            bytes += own;
            taken.insert(topic, partitions);
        }
    }
    (taken, left_out)
}

/// The largest size of a list's length field.
const LIST_BYTES: usize = 10;

impl Group {
    /// Checks that the member stays within its limit if its description has this size. A request that fails this
    /// check changes nothing.
    pub(super) fn check_fits(&self, id: &str, description_bytes: usize) -> Result<(), GroupError> {
        let has = self.members.get(id).map_or(0, |member| {
            let stored = &member.stored;
            [&stored.assigned, &stored.pending_revocation, &stored.target].into_iter().map(encoded_bytes).sum()
        });
        if self.refuses_member(description_bytes + has) { Err(GroupError::MemberTooLarge) } else { Ok(()) }
    }

    fn refuses_member(&self, bytes: usize) -> bool {
        refuses(
            &limits::GROUP_MEMBER_BYTES,
            &self.core.name,
            "a large member",
            bytes,
            self.core.rules.limits.member_bytes,
        )
    }

    /// Reports how near the group is to its limits, for metrics.
    pub(crate) fn note_usage(&self) {
        let pattern_bytes = self.patterns.keys().map(String::len).max().unwrap_or(0);
        let mut peaks = MemberPeaks { pattern_bytes, ..MemberPeaks::default() };
        for (id, member) in self.members.iter() {
            let protocols = member.stored.classic.as_ref().map_or(&[][..], |classic| &classic.protocols);
            peaks.add(stored_bytes(id, &member.stored, &self.core.draft), id, protocols.iter().map(|(name, _)| name));
        }
        let max = &self.core.rules.limits;
        peaks.note_usage(max);
        limits::GROUP_BYTES.note_usage(self.counted.description, max.group_bytes);
        limits::GROUP_PATTERNS.note_usage(self.patterns.len(), max.patterns);
        limits::CONSUMER_GROUP_SIZE.note_usage(self.members.len(), self.core.rules.consumer.size_max);
    }

    /// Tells whether every member is within its limit.
    pub(super) fn is_storable(&self) -> bool {
        !self.members.iter().any(|(id, member)| self.refuses_member(stored_bytes(id, &member.stored, &self.core.draft)))
    }

    /// Removes changed members that are above the limit, and returns whether there were any. The limit may have been
    /// lowered since they joined.
    pub(super) fn evict_oversized(&mut self) -> bool {
        let is_oversized = |id: &&String| {
            let member = self.members.get(id.as_str());
            member.is_some_and(|member| self.refuses_member(stored_bytes(id, &member.stored, &self.core.draft)))
        };
        let oversized: Vec<String> = self.core.draft.changed().filter(is_oversized).cloned().collect();
        for id in &oversized {
            logging::warn!(
                group = self.core.name,
                member = id,
                "the member is too large to store and was removed from the group; let it subscribe to fewer topics"
            );
            self.take_member(id, &GroupError::MemberTooLarge);
            self.core.add_cause(RebalanceReason::MemberTooLarge(id.clone()));
        }
        !oversized.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::requests::Heartbeat;
    use crate::consumer::testing::topic;
    use crate::effect::{Effect, Ticket};
    use crate::machine::Machine;
    use crate::settings::{Rules, Settings};
    use crate::split::split;
    use highwater_metadata::group_change::GroupWrite;
    use highwater_metadata::image::Image;
    use highwater_metadata::levels::Level;
    use std::sync::Arc;

    fn rules() -> Rules {
        let mut rules = Settings::for_tests().rules;
        rules.limits.member_bytes = 228 * 1024;
        rules
    }

    fn join(member: &str) -> Heartbeat {
        Heartbeat {
            group: "g".into(),
            member: member.into(),
            rebalance_timeout_ms: Some(60_000),
            owned: Some(TopicPartitions::new()),
            ..Heartbeat::default()
        }
    }

    fn image(topics: usize, partitions: i32, name: impl Fn(usize) -> String) -> Arc<Image> {
        let mut image = Image::default();
        for number in 0..topics {
            topic(&mut image, &name(number), partitions);
        }
        Arc::new(image)
    }

    /// Sends a heartbeat, commits the writes that follow from it, and returns all effects. Each write must fit into
    /// commands.
    fn beat(machine: &mut Machine, image: &Arc<Image>, ticket: u64, beat: Heartbeat) -> Vec<Effect> {
        machine.use_image(|| image.clone());
        let mut all = Vec::new();
        let mut effects = machine.consumer_heartbeat(Ticket(ticket), "g", beat, image, 0);
        while let Some(effect) = effects.pop() {
            if let Effect::Commit { attempt, write } = &effect {
                check(write);
                effects.extend(machine.committed(*attempt, Ok(()), 0));
            }
            all.push(effect);
        }
        all
    }

    fn check(write: &GroupWrite) {
        for part in split("g", write, Level::newest(), |_, _| false) {
            let bytes = encoded_bytes(&part);
            // The controller's limit for one command, less the group's name and the numbers of the change.
            assert!(bytes <= 235 * 1024, "{bytes} bytes in one command");
        }
    }

    fn told(effects: &[Effect], ticket: u64) -> Result<TopicPartitions, GroupError> {
        let of = |effect: &Effect| match effect {
            Effect::HeartbeatAnswered(own, answer) if *own == Ticket(ticket) => {
                Some(answer.clone().map(|answer| answer.assignment.unwrap_or_default()))
            }
            _ => None,
        };
        effects.iter().find_map(of).expect("the request is answered")
    }

    #[test]
    fn a_member_is_assigned_no_more_than_its_limit_allows() {
        let image = image(8_000, 3, |number| format!("t{number}"));
        let mut machine = Machine::new(rules(), 0);
        let all = Heartbeat { regex: Some(".*".into()), ..join("m1") };
        let has = told(&beat(&mut machine, &image, 1, all.clone()), 1).unwrap();
        assert!((4_000..8_000).contains(&has.len()), "{} topics", has.len());
        // Other members take the remaining topics, and every member still gets its answers.
        for (ticket, id) in [(2, "m2"), (3, "m3")] {
            told(&beat(&mut machine, &image, ticket, Heartbeat { member: id.into(), ..all.clone() }), ticket).unwrap();
        }
        let owned = Some(has.clone());
        let less = told(&beat(&mut machine, &image, 4, Heartbeat { epoch: 1, owned, ..all.clone() }), 4).unwrap();
        assert!(less.len() < has.len() && !less.is_empty());
        let owned = Some(less.clone());
        told(&beat(&mut machine, &image, 5, Heartbeat { epoch: 1, owned, ..all.clone() }), 5).unwrap();
        let others = told(&beat(&mut machine, &image, 6, Heartbeat { epoch: 2, member: "m2".into(), ..all }), 6);
        assert!(!others.unwrap().is_empty());
    }

    #[test]
    fn by_default_one_member_gets_many_thousand_topics() {
        let image = image(8_000, 3, |number| format!("t{number}"));
        let mut machine = Machine::new(Settings::for_tests().rules, 0);
        let all = Heartbeat { regex: Some(".*".into()), ..join("m1") };
        assert_eq!(told(&beat(&mut machine, &image, 1, all), 1).unwrap().len(), 8_000);
    }

    #[test]
    fn a_large_subscription_is_accepted_and_a_too_large_one_changes_nothing() {
        let name = |number: usize| format!("{number:0>16}{}", "x".repeat(34));
        let image = image(3_800, 1, name);
        let mut machine = Machine::new(rules(), 0);
        let names: Vec<String> = (0..3_800).map(name).collect();
        let large = Heartbeat { topics: Some(names.clone()), ..join("m1") };
        assert_eq!(large.check(&rules().limits), Ok(()));
        assert!(!told(&beat(&mut machine, &image, 1, large), 1).unwrap().is_empty());
        let other = Heartbeat { regex: Some(".*".into()), ..join("m2") };
        let has = told(&beat(&mut machine, &image, 2, other.clone()), 2).unwrap();
        assert!(has.len() > 1_000, "a large member does not limit the others: m2 has only {} topics", has.len());
        let more = Heartbeat { epoch: 2, topics: Some(names), owned: Some(has), ..other };
        assert_eq!(told(&beat(&mut machine, &image, 3, more), 3), Err(GroupError::MemberTooLarge));
    }

    #[test]
    fn a_member_above_the_limit_is_removed_and_the_group_goes_on() {
        let image = image(2, 1, |number| format!("t{number}"));
        let mut machine = Machine::new(rules(), 0);
        let both = |id: &str| Heartbeat { topics: Some(vec!["t0".into(), "t1".into()]), ..join(id) };
        assert_eq!(told(&beat(&mut machine, &image, 1, both("m1")), 1).unwrap().len(), 2);
        assert_eq!(told(&beat(&mut machine, &image, 2, both("m2")), 2).unwrap().len(), 0, "m1 still has both topics");
        // No request can make such a member, but the image of an older version might hold one.
        let Machine::Consumer(group) = &mut machine else { panic!("a group of the new protocol") };
        group.members.get_mut("m1").expect("a member").stored.rack_id = Some("x".repeat(rules().limits.member_bytes));
        let owned = Some(TopicPartitions::new());
        let gone = Heartbeat { epoch: 1, owned: owned.clone(), ..both("m1") };
        assert_eq!(told(&beat(&mut machine, &image, 3, gone), 3), Err(GroupError::MemberTooLarge));
        let left = Heartbeat { epoch: 2, owned, ..both("m2") };
        assert_eq!(told(&beat(&mut machine, &image, 4, left), 4).unwrap().len(), 2);
    }
}

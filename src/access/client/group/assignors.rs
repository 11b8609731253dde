//! Divides partitions among the members of a group, by the strategies that Kafka's clients offer by default.

use highwater_wire::embedded::{Named, Subscription};
use std::collections::{BTreeMap, BTreeSet};

const ROUND_ROBIN: &str = "roundrobin";
const COOPERATIVE: &str = "cooperative-sticky";
/// The strategies that this client offers, the preferred one first.
pub(crate) const NAMES: [&str; 3] = ["range", ROUND_ROBIN, COOPERATIVE];

/// Returns the partitions of each member. `partitions` holds the number of partitions of each topic.
///
/// The cooperative strategy aims at the round-robin result. It leaves out each partition that another member still
/// owns. That member gives it up and joins again, and the next round assigns it (KIP-429).
pub(crate) fn assign(
    strategy: &str,
    members: &BTreeMap<String, Subscription>,
    partitions: &BTreeMap<String, usize>,
) -> BTreeMap<String, Named> {
    let mut assigned: BTreeMap<String, Named> = members.keys().map(|id| (id.clone(), Named::new())).collect();
    let mut turn = 0;
    for (topic, &count) in partitions {
        let readers: Vec<_> = members.iter().filter(|(_, member)| member.topics.contains(topic)).collect();
        let owned_by = |member: &Subscription| member.owned.get(topic).cloned().unwrap_or_default();
        let owned: BTreeSet<i32> = members.values().flat_map(owned_by).collect();
        for (index, partition) in (0..count).zip(0..).filter(|_| !readers.is_empty()) {
            let (id, member) = match strategy {
                ROUND_ROBIN | COOPERATIVE => readers[turn % readers.len()],
                _ => readers[index * readers.len() / count],
            };
            turn += 1;
            let is_own = member.owned.get(topic).is_some_and(|own| own.contains(&partition));
            if strategy != COOPERATIVE || is_own || !owned.contains(&partition) {
                assigned.entry(id.clone()).or_default().entry(topic.clone()).or_default().push(partition);
            }
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assigned(strategy: &str, owned_by_b: &[i32]) -> String {
        let member = |topics: &[&str], owned: &[i32]| Subscription {
            topics: topics.iter().map(ToString::to_string).collect(),
            owned: Named::from([("t".into(), owned.to_vec())]),
            ..Subscription::default()
        };
        let members =
            BTreeMap::from([("a".into(), member(&["t"], &[])), ("b".into(), member(&["t", "u"], owned_by_b))]);
        let partitions = BTreeMap::from([("t".into(), 5), ("u".into(), 1), ("unread".into(), 2)]);
        format!("{:?}", assign(strategy, &members, &partitions)).replace(['"', ' '], "")
    }

    #[test]
    fn each_partition_goes_to_one_reader_of_its_topic() {
        assert_eq!(assigned("range", &[]), "{a:{t:[0,1,2]},b:{t:[3,4],u:[0]}}");
        assert_eq!(assigned(ROUND_ROBIN, &[]), "{a:{t:[0,2,4]},b:{t:[1,3],u:[0]}}");
    }

    #[test]
    fn a_cooperative_member_gives_a_partition_up_before_another_gets_it() {
        assert_eq!(assigned(COOPERATIVE, &[0, 1, 2, 3, 4]), "{a:{},b:{t:[1,3],u:[0]}}");
        assert_eq!(assigned(COOPERATIVE, &[1, 3]), "{a:{t:[0,2,4]},b:{t:[1,3],u:[0]}}");
    }
}

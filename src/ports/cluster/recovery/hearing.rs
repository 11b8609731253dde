//! Decides what a node makes of the history that another node of its cluster tells it. Pure.

use highwater_proto::cluster::{Greeting, RecoveryMark};

/// Returns the recovery that has called this node lost, if `peer` shows one.
///
/// If each of the two has been through a recovery without the other, nobody can tell which side the operator wants.
/// Both go on, and only refuse each other.
///
/// A retired node exits, because a failed process is noticed and holds no port that clients could reach.
pub(super) fn retiring_recovery<'a>(me: &Greeting, peer: &'a Greeting) -> Option<&'a RecoveryMark> {
    let is_known_to_peer = |id: &str| peer.recoveries.iter().any(|recovery| recovery.id == id);
    let pending = me.pending.as_ref().filter(|order| !is_known_to_peer(&order.id));
    let has_left_peer = unknown_to(peer, me)
        .any(|recovery| !recovery.survivor_directories.contains(&peer.directory_id))
        || pending.is_some_and(|order| order.survivors.iter().all(|node| node.directory_id != peer.directory_id));
    let is_kin = !me.cluster_id.is_empty() && me.cluster_id == peer.cluster_id;
    let first_without_me = unknown_to(me, peer).find(|it| !it.survivor_directories.contains(&me.directory_id));
    first_without_me
        .or(unknown_to(me, peer).last())
        .filter(|_| is_kin && !has_left_peer && !has_recovered_with(me, peer))
}

/// Tells whether this frozen node may take over the peer's metadata. Its logs have not changed since the peer's
/// recovery has counted on them.
pub(super) fn has_recovered_with(me: &Greeting, peer: &Greeting) -> bool {
    let mut newer = unknown_to(me, peer).peekable();
    me.pending.is_some()
        && unknown_to(peer, me).next().is_none()
        && newer.peek().is_some()
        && newer.all(|recovery| recovery.survivor_directories.contains(&me.directory_id))
}

/// Returns the recoveries in the history of `other` that `node` lacks.
fn unknown_to<'a>(node: &Greeting, other: &'a Greeting) -> impl Iterator<Item = &'a RecoveryMark> {
    other.recoveries.iter().filter(|theirs| node.recoveries.iter().all(|own| own.id != theirs.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::cluster::{Member, Order};

    /// Each recovery is its id and its survivors, such as `A:14`.
    fn node(directory: char, recoveries: &[&str], pending: Option<&str>) -> Greeting {
        let parts = |text: &str| (text[..1].to_string(), Vec::from_iter(text[2..].chars().map(String::from)));
        let mark = |text: &&str| RecoveryMark { id: parts(text).0, at_ms: 0, survivor_directories: parts(text).1 };
        let member = |directory_id| Member { directory_id, ..Member::default() };
        let order = |text| Order {
            id: parts(text).0,
            survivors: parts(text).1.into_iter().map(member).collect(),
            ..Order::default()
        };
        let (recoveries, pending) = (recoveries.iter().map(mark).collect(), pending.map(order));
        Greeting { cluster_id: "c".into(), directory_id: directory.into(), recoveries, pending, ..Greeting::default() }
    }

    fn retires(me: &Greeting, peer: &Greeting) -> bool {
        retiring_recovery(me, peer).is_some()
    }

    #[test]
    fn a_lost_node_retires_and_a_survivor_does_not() {
        let (survivor, lost, joined) = (node('1', &["A:1"], None), node('2', &[], None), node('9', &["A:1"], None));
        assert!(retires(&lost, &survivor) && retires(&lost, &joined));
        assert!(!retires(&survivor, &lost) && !retires(&joined, &lost) && !retires(&joined, &survivor));
        assert!(!retires(&Greeting { cluster_id: "other".into(), ..lost }, &survivor));
    }

    #[test]
    fn a_frozen_survivor_takes_the_metadata_unless_a_later_recovery_has_lost_it() {
        let frozen = node('4', &[], Some("A:14"));
        let (source, later) = (node('1', &["A:14"], None), node('1', &["A:14", "B:1"], None));
        assert!(has_recovered_with(&frozen, &source) && !retires(&frozen, &source));
        assert!(!has_recovered_with(&frozen, &later) && retires(&frozen, &later));
        assert!(retires(&node('4', &[], None), &source), "an old copy of a survivor's directory");
    }

    #[test]
    fn two_sides_that_have_both_recovered_only_refuse_each_other() {
        let (one, two) = (node('1', &["A:1"], None), node('2', &["B:2"], None));
        assert!(!retires(&one, &two) && !retires(&two, &one));
        assert!(!retires(&node('2', &[], Some("B:2")), &one));
    }

    #[test]
    fn a_source_that_was_replaced_before_it_was_heard_of_retires() {
        let source = node('1', &["A:14"], None);
        let (frozen, recovered) = (node('4', &[], Some("B:4")), node('4', &["B:4"], None));
        assert!(!retires(&frozen, &source) && !retires(&recovered, &source) && retires(&source, &recovered));
    }
}

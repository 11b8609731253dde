//! Uses up shares of a node's memory, as a crowd of other clients would.

use super::aim::Aimed;
use highwater_budget::{Share, ShareKind, pool};

pub(super) async fn take_shares(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    // Clients cannot take a reserve. The metadata's share is checked by the controller, before a command.
    // A shortage of groups removes empty ones early, and the workloads expect the epochs of a group to go on.
    let spared = [Share::Metadata, Share::Groups];
    let of_clients = Share::ALL.into_iter().filter(|it| it.kind() != ShareKind::Reserve && !spared.contains(it));
    let count = *aimed.chance.choose(&[1, 3, 8, Share::ALL.len()]);
    let shares = aimed.chance.some(&Vec::from_iter(of_clients), count);
    aimed.announce(&format!(": {shares:?}"));
    let take = || Vec::from_iter(shares.iter().map(|share| pool(*share).charge(pool(*share).available())));
    let processes = aimed.nodes.iter().filter_map(|node| node.process());
    let leases = Vec::from_iter(processes.map(|process| (process, process.run_inside(take))));
    end.await;
    leases.into_iter().for_each(|(process, leases)| process.run_inside(|| drop(leases)));
    true
}

//! Checks that all nodes hold the same metadata. Each node hashes every thousandth image, heartbeats carry the newest
//! hash, and the controller compares the hashes of one index. Pure.
//!
//! An image that differs from a majority is wrong, even if it is the controller's own. Without a majority no node is
//! stopped. Nodes of different releases are not compared, because the encoding may have grown.

use highwater_ids::*;
use std::collections::BTreeMap;

/// The newest hash that one broker reported.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Report {
    index: RaftIndex,
    hash: u64,
    release: String,
}

/// The newest reports of all brokers. Bound: the brokers that have sent a heartbeat; those that are no longer
/// registered are removed.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    reports: BTreeMap<BrokerId, Report>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The broker agrees with the others, or there is nothing to compare with.
    Agrees,
    /// There are different images, and none has a majority. `is_new` unless the broker reported the same before.
    Disputed { is_new: bool },
    /// Most other brokers hold another image at this index.
    Differs,
}

impl Agreement {
    /// Notes a heartbeat's hash and compares it. Index 0 means that the broker has no hash yet.
    pub(crate) fn report(&mut self, broker: BrokerId, index: RaftIndex, hash: u64, release: &str) -> Finding {
        if index == RaftIndex(0) {
            return Finding::Agrees;
        }
        let report = Report { index, hash, release: release.to_string() };
        let is_new = self.reports.insert(broker, report.clone()).as_ref() != Some(&report);
        let mut counts = BTreeMap::<u64, usize>::new();
        for other in self.reports.values().filter(|o| o.index == report.index && o.release == report.release) {
            *counts.entry(other.hash).or_default() += 1;
        }
        let all: usize = counts.values().sum();
        let most = counts.iter().max_by_key(|(_, count)| **count).map(|(hash, count)| (*hash, *count));
        match most {
            _ if counts.len() <= 1 => Finding::Agrees,
            Some((most, count)) if count * 2 > all => {
                if most == hash {
                    Finding::Agrees
                } else {
                    Finding::Differs
                }
            }
            _ => Finding::Disputed { is_new },
        }
    }

    pub(crate) fn retain(&mut self, is_registered: impl Fn(BrokerId) -> bool) {
        self.reports.retain(|broker, _| is_registered(*broker));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn say(agreement: &mut Agreement, broker: i32, index: u64, hash: u64) -> Finding {
        agreement.report(BrokerId(broker), RaftIndex(index), hash, "1.0.0")
    }

    #[test]
    fn an_image_that_differs_from_the_majority_is_wrong() {
        let mut agreement = Agreement::default();
        assert_eq!(say(&mut agreement, 1, 1_000, 7), Finding::Agrees);
        let disputed = |is_new| Finding::Disputed { is_new };
        assert_eq!(say(&mut agreement, 2, 1_000, 8), disputed(true), "one against one proves nothing");
        assert_eq!(say(&mut agreement, 2, 1_000, 8), disputed(false), "the next heartbeat");
        assert_eq!(say(&mut agreement, 3, 1_000, 8), Finding::Agrees);
        assert_eq!(say(&mut agreement, 1, 1_000, 7), Finding::Differs);
    }

    #[test]
    fn a_node_without_a_hash_yet_is_not_compared() {
        let mut agreement = Agreement::default();
        for broker in [1, 2] {
            assert_eq!(say(&mut agreement, broker, 0, 99), Finding::Agrees);
        }
        assert_eq!(say(&mut agreement, 1, 1_000, 7), Finding::Agrees);
        assert_eq!(say(&mut agreement, 2, 2_000, 8), Finding::Agrees, "another index");
        assert_eq!(say(&mut agreement, 3, 0, 0), Finding::Agrees, "it started from a snapshot");
    }

    #[test]
    fn releases_are_compared_among_themselves() {
        let mut agreement = Agreement::default();
        say(&mut agreement, 1, 1_000, 7);
        say(&mut agreement, 2, 1_000, 7);
        assert_eq!(agreement.report(BrokerId(3), RaftIndex(1_000), 8, "1.1.0"), Finding::Agrees);
        agreement.retain(|broker| broker == BrokerId(1));
        assert_eq!(agreement.reports.len(), 1);
    }
}

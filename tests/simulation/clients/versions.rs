//! The versions in which one client sends its requests.

use chaos_checker::chance::Random;
use highwater_wire::apis;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::ops::RangeInclusive;

const NEWEST: i16 = i16::MAX;

/// The versions of the transactions' APIs are those of the classic protocol.
#[derive(Clone, Copy, Debug)]
pub struct Versions {
    pub produce: i16,
    pub fetch: i16,
    pub list_offsets: i16,
    pub offset_for_leader_epoch: i16,
    pub metadata: i16,
    pub find_coordinator: i16,
    pub init_producer_id: i16,
    pub add_partitions_to_txn: i16,
    pub add_offsets_to_txn: i16,
    pub txn_offset_commit: i16,
    pub end_txn: i16,
    /// Whether requests name the leader's epoch. If so, all versions have a field for it.
    pub names_epochs: bool,
}

impl Versions {
    /// Draws versions that know leader epochs, topic ids and all codecs. Produce names its topics.
    pub(super) fn recent(chance: &mut Random) -> Versions {
        Versions {
            produce: draw::<ProduceRequest>(chance, 7..=12),
            fetch: draw::<FetchRequest>(chance, 13..=NEWEST),
            list_offsets: draw::<ListOffsetsRequest>(chance, 7..=NEWEST),
            offset_for_leader_epoch: draw::<OffsetForLeaderEpochRequest>(chance, 0..=NEWEST),
            metadata: draw::<MetadataRequest>(chance, 10..=NEWEST),
            find_coordinator: draw::<FindCoordinatorRequest>(chance, 1..=NEWEST),
            init_producer_id: draw::<InitProducerIdRequest>(chance, 0..=NEWEST),
            add_partitions_to_txn: draw::<AddPartitionsToTxnRequest>(chance, 0..=3),
            add_offsets_to_txn: draw::<AddOffsetsToTxnRequest>(chance, 0..=NEWEST),
            txn_offset_commit: draw::<TxnOffsetCommitRequest>(chance, 0..=4),
            end_txn: draw::<EndTxnRequest>(chance, 0..=4),
            names_epochs: true,
        }
    }

    /// Draws from all versions that a broker serves.
    pub(super) fn any(chance: &mut Random) -> Versions {
        let names_epochs = !chance.one_in(3);
        let from = |first_with_epoch: i16| if names_epochs { first_with_epoch } else { 0 };
        let metadata = draw::<MetadataRequest>(chance, from(7)..=NEWEST);
        // Produce and Fetch name topics by their ids from version 13 on, and Metadata tells the ids from version 10 on.
        let newest = if metadata >= 10 { NEWEST } else { 12 };
        Versions {
            produce: draw::<ProduceRequest>(chance, 0..=newest),
            fetch: draw::<FetchRequest>(chance, from(9)..=newest),
            list_offsets: draw::<ListOffsetsRequest>(chance, from(4)..=NEWEST),
            metadata,
            names_epochs,
            ..Versions::recent(chance)
        }
    }
}

/// Draws one of the wanted versions that the broker serves. Most clients send the newest, so it is the most likely.
fn draw<T: Request>(chance: &mut Random, wanted: RangeInclusive<i16>) -> i16 {
    let served = apis::get(T::KEY).expect("the broker serves the API");
    let (oldest, newest) = (served.min.max(*wanted.start()), served.max.min(*wanted.end()));
    if chance.one_in(4) { newest } else { chance.between(oldest as u64, newest as u64 + 1) as i16 }
}

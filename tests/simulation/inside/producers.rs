//! Checks that each replica's producers, last stable offset and last epoch follow from its batches (invariants 4 and 6).

use super::batch::{Batch, Producer};
use super::model::{Partition, Replica};
use crate::machine::host::Host;
use crate::machine::{self};
use highwater_ids::{Offset, ProducerId};
use highwater_log::partition::log::PartitionLog;
use highwater_records::batch::sequence_after;
use highwater_records::control::marker_in;

/// A node that is short of memory may forget a producer after this time.
const SILENCE_MIN_MS: i64 = 300_000;

/// Checks a batch of a leader against the producer's earlier ones.
pub(super) fn check_append(partition: &Partition, replica: &Replica, log: &PartitionLog, batch: &'static Batch) {
    let (header, id) = (&batch.header, batch.header.producer_id);
    let Some(before) = batch.parent.and_then(|parent| parent.producers.get(&id)) else { return };
    let is_marker = header.is_control();
    let expected = match before.sequence.filter(|_| before.epoch == header.producer_epoch) {
        Some((_, last)) => sequence_after(last, 1),
        None => 0,
    };
    let is_in_order = match id.is_of_transfer() {
        _ if is_marker || header.base_sequence < 0 => true,
        // The steps of a transfer may have gaps between their numbers.
        true => before.sequence.is_none_or(|(base, _)| batch.at(base).header.base_sequence != header.base_sequence),
        false => header.base_sequence == expected,
    };
    let is_fenced = header.producer_epoch < before.epoch
        || marker_in(header, &batch.bytes).is_some_and(|marker| marker.coordinator_epoch < before.coordinator_epoch);
    let fits =
        is_marker || before.open.is_none() || (header.is_transactional() && header.producer_epoch == before.epoch);
    if (!is_in_order || is_fenced || !fits) && !may_forget(replica, log, batch, id, before) {
        let (epoch, sequence) = (header.producer_epoch, header.base_sequence);
        partition.fail(
            "producer out of order",
            format_args!(
                "{batch} has producer {id} in epoch {epoch} at sequence {sequence}, after epoch {} with {:?}, open at {:?}",
                before.epoch, before.sequence, before.open
            ),
        );
    }
}

pub(super) fn check_state(partition: &Partition, replica: &Replica, log: &PartitionLog) {
    let Some(tip) = replica.tip.filter(|tip| replica.start < replica.end && tip.end() == replica.end) else { return };
    if log.epoch_at(replica.end + -1) != Some(tip.header.leader_epoch) && log.damage().is_none() {
        partition.fail("wrong epoch", format_args!("{}, and knows {:?}", replica.describe(), log.latest_epoch()));
    }
    // A follower that catches up forgets the producers whose newest batches are still to come.
    let is_behind = replica.leadership.is_none() && partition.eras.values().any(|era| era.committed.end() > tip.end());
    for (id, expected) in tip.producers.iter().filter(|(_, producer)| !is_behind || producer.open.is_some()) {
        let known = log.producer_state(*id).map(|it| (it.epoch, it.last_sequence, it.transaction_start));
        let wanted = (expected.epoch, expected.sequence.map_or(-1, |(_, last)| last), expected.open);
        // A transaction of a restored partition may have begun before the known batches.
        let is_right = known == Some(wanted)
            || known.is_some_and(|known| known.0 == wanted.0 && (!tip.is_rooted || (is_behind && known.2 == wanted.2)));
        if !is_right && !may_forget(replica, log, tip, *id, expected) {
            let own = replica.describe();
            partition.fail("wrong producer state", format_args!("{own}; producer {id} is {known:?}, not {wanted:?}"));
        }
    }
    if tip.is_rooted {
        let states = log.producer_states();
        if let Some(phantom) = states.iter().find(|state| !tip.producers.contains_key(&state.id)) {
            partition.fail("wrong producer state", format_args!("{}, and knows {phantom:?}", replica.describe()));
        }
    }
    check_last_stable(partition, replica, log, tip);
}

fn check_last_stable(partition: &Partition, replica: &Replica, log: &PartitionLog, tip: &'static Batch) {
    let (start, high) = (replica.start, replica.high_watermark);
    let (stable, Some(last)) = (log.last_stable(high), tip.up_to(high)) else { return };
    let lowest = last.open_transactions().fold(high, Offset::min).max(start);
    // A replica that has started again may know of later commits than its high watermark tells.
    let newest = tip.path().find(|batch| batch.is_committed.get()).filter(|it| it.end() > last.end()).unwrap_or(last);
    let known_from = start.max(log.compaction().gaps_end).max(replica.thinned_end);
    let highest = newest.open_transactions().filter(|first| *first >= known_from).fold(high, Offset::min);
    if stable > highest || (stable < lowest && tip.is_rooted) {
        let own = replica.describe();
        partition.fail("wrong last stable offset", format_args!("{own}; {stable} is not in {lowest}..={highest}"));
    }
}

/// Whether the replica may lack some of a producer's state, because its batches are gone or it has expired.
fn may_forget(replica: &Replica, log: &PartitionLog, tip: &'static Batch, id: ProducerId, producer: &Producer) -> bool {
    let first =
        [producer.sequence.map(|(base, _)| base), producer.open].into_iter().flatten().fold(producer.last, Offset::min);
    let written_at = tip.at(first).written_at;
    let age_ms = (machine::now() - written_at).as_millis() as i64 + Host::clock_spread_ms(written_at);
    let has_expired = age_ms >= log.config().producer_id_expiration_ms.min(SILENCE_MIN_MS);
    let may_expire = !id.is_of_transfer() && producer.open.is_none_or(|open| first < open);
    first < replica.start.max(log.compaction().gaps_end).max(replica.thinned_end) || (may_expire && has_expired)
}

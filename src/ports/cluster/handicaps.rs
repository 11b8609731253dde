//! The handicaps of a broker's replicas, in the form in which heartbeats carry them.

use super::states::{id_of, partition_of};
use highwater_metadata::handicap::{Handicap, Handicaps};
use highwater_proto::cluster as proto;

const FORMS: [(Handicap, proto::Handicap); 4] = [
    (Handicap::Recovering, proto::Handicap::Recovering),
    (Handicap::SlowDisk, proto::Handicap::SlowDisk),
    (Handicap::Crashing, proto::Handicap::Crashing),
    (Handicap::RefusesWrites, proto::Handicap::RefusesWrites),
];

pub(crate) fn encode(handicaps: &Handicaps) -> proto::Handicaps {
    let number = |handicap| FORMS.iter().find(|(own, _)| Some(*own) == handicap).map_or(0, |(_, sent)| *sent as i32);
    let of_replicas = (handicaps.of_replicas.iter()).map(|(id, handicap)| proto::ReplicaHandicap {
        partition: Some(id_of(*id)),
        handicap: number(Some(*handicap)),
    });
    proto::Handicaps { of_all: number(handicaps.of_all), of_replicas: of_replicas.collect() }
}

/// Leaves out the handicaps that this release does not know.
pub(crate) fn decode(message: &proto::Handicaps) -> Handicaps {
    let known = |handicap| FORMS.iter().find(|(_, sent)| *sent == handicap).map(|(own, _)| *own);
    let of_replicas = (message.of_replicas.iter())
        .filter_map(|one| Some((partition_of(one.partition.as_ref()?).ok()?, known(one.handicap())?)));
    Handicaps { of_all: known(message.of_all()), of_replicas: of_replicas.collect() }
}

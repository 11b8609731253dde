//! The messages between nodes: Raft's calls, intents, snapshots of the metadata, and our own tagged fields.
//!
//! The first byte selects the type of the message.

use bytes::Bytes;
use highwater::metadata::command::{BrokerRegistration, Command};
use highwater::metadata::image::Image;
use highwater::metadata::image::layout::{decode_image, encode_image};
use highwater::metadata::intent::{Intent, IntentAnswer};
use highwater::metadata::raft::election_state::{PreVote, PreVoteAnswer};
use highwater::metadata::raft::messages::{AppendEntriesResponse, InstallSnapshotRequest, VoteRequest};
use highwater::metadata::raft::types::{RaftTypes, decode_message, encode_message};
use highwater::wire::compaction::{FollowerCompaction, LeaderCompaction};
use highwater::wire::markers::{self, MarkerFacts};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Each decoder tells whether the message was valid.
const DECODERS: &[fn(&[u8]) -> bool] = &[
    |bytes| decode_image(bytes).is_ok(),
    tagged_fields,
    message::<Command>,
    message::<Intent>,
    message::<IntentAnswer>,
    message::<BrokerRegistration>,
    message::<AppendEntriesRequest<RaftTypes>>,
    message::<AppendEntriesResponse>,
    message::<VoteRequest>,
    message::<VoteResponse<RaftTypes>>,
    message::<InstallSnapshotRequest>,
    message::<PreVote>,
    message::<PreVoteAnswer>,
];

pub fn run(input: &[u8]) {
    if let Some((kind, bytes)) = input.split_first() {
        DECODERS[usize::from(*kind) % DECODERS.len()](bytes);
    }
}

/// A message that decodes must mean the same to the next node.
fn message<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let pass_on = |bytes: &[u8]| encode_message(&decode_message::<T>(bytes)?);
    pass_on(bytes).inspect(|once| assert_eq!(pass_on(once).as_ref(), Ok(once))).is_ok()
}

fn tagged_fields(bytes: &[u8]) -> bool {
    let tags = || (10_000..=10_010).map(|tag| (tag, Bytes::copy_from_slice(bytes))).collect();
    FollowerCompaction::of(&FetchPartition::default().with_unknown_tagged_fields(tags()));
    LeaderCompaction::of(&PartitionData::default().with_unknown_tagged_fields(tags()));
    markers::leader_epoch(&WritableTxnMarkerTopic::default().with_unknown_tagged_fields(tags()), 1);
    MarkerFacts::of(&WritableTxnMarker::default().with_unknown_tagged_fields(tags())).is_some()
}

pub fn seeds() -> Vec<Vec<u8>> {
    // Zeros are empty values in bincode, but a UUID needs its length of 16. One UUID makes most messages valid.
    let candidates = || {
        (0..8)
            .flat_map(|before| (0..48).map(move |after| [vec![1], vec![0; before], vec![16], vec![0; after]].concat()))
    };
    let seed = |(kind, decode): (u8, &fn(&[u8]) -> bool)| {
        [vec![kind], candidates().find(|bytes| decode(bytes)).unwrap_or(vec![1, 0])].concat()
    };
    let mut image = Image::default();
    image.access.revision = 1;
    let image = [vec![0], encode_image(&image).expect("an image encodes")].concat();
    (0..).zip(DECODERS).map(seed).chain([image]).collect()
}

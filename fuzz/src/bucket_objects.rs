//! The objects in a bucket: manifests, pages, segments, producer states, checkpoints and their names.
//!
//! The first byte selects the kind of the object. Each input also runs inside a frame with good checksums.

use crate::batches::{abort_marker, correct_checksums, sample};
use crate::sample_log::{CONFIG, PARTITION};
use highwater::ids::{Offset, ProducerId};
use highwater::log::partition::tier::DetachedProducers;
use highwater::log::partition::transactions::types::AbortedTransaction;
use highwater::metadata::image::tiers::{ObjectId, TieredPartition};
use highwater::metadata::raft::types::{decode_message, encode_message};
use highwater::records::batch::BatchHeader;
use highwater::records::builder::BatchBuilder;
use highwater::tier::backup::checkpoint::contents::{Contents, SavedPartition, SavedTopic, Secrets};
use highwater::tier::backup::checkpoint::format::Checkpoint;
use highwater::tier::backup::checkpoint::secrets::SealedSecrets;
use highwater::tier::objects::frame::{checksum, seal};
use highwater::tier::objects::manifest::{Manifest, Page, PageRef, SegmentRef};
use highwater::tier::objects::name::{self, ObjectKind};
use highwater::tier::objects::segment::{SegmentBuilder, Trailer, check_batches};
use highwater::tier::objects::state::{EndState, OpenTransaction};

const ID: ObjectId = ObjectId { revision: 1, random: 2 };
/// The bytes of a frame before its body, and behind it.
const FRAME_BYTES: (usize, usize) = (6, 4);
/// A checkpoint's header ends with two checksums: that of the body, and that of the header.
const CHECKPOINT_CHECKSUMS_AT: usize = 53;

const DECODERS: [fn(&[u8]); 8] = [manifest, page, trailer, state, batches, checkpoint, checkpoint_body, object_name];

pub fn run(input: &[u8]) {
    if let Some((kind, bytes)) = input.split_first() {
        DECODERS[usize::from(*kind) % DECODERS.len()](bytes);
    }
}

fn manifest(body: &[u8]) {
    drop(Manifest::decode(body));
    let Ok(manifest) = Manifest::decode(&seal(ObjectKind::Manifest, body)) else { return };
    assert_eq!(manifest.summary(ID, None).end, manifest.end);
    assert!(manifest.segments.iter().all(|segment| segment.object_bytes() >= segment.bytes));
    assert_eq!(Manifest::decode(&manifest.encode()).ok(), Some(manifest));
}

fn page(body: &[u8]) {
    let Ok(page) = Page::decode(&seal(ObjectKind::Page, body)) else { return };
    let listed = PageRef::of(ID, &page);
    assert!(listed.base < listed.end);
}

/// The index must never point outside the segment.
fn trailer(body: &[u8]) {
    let Ok(trailer) = Trailer::decode(&seal(ObjectKind::Segment, body)) else { return };
    for offset in [Offset::ZERO, trailer.base, trailer.end].into_iter().chain(trailer.blocks.iter().map(|it| it.end)) {
        let block = trailer.block_of(offset);
        assert!(trailer.position_of(block) <= trailer.position_of(block + 1));
        assert!(trailer.position_of(block + 1) <= trailer.bytes);
    }
}

/// Producers that were read from the bucket must be readable again after the next upload.
fn state(body: &[u8]) {
    let Ok(state) = EndState::decode(&seal(ObjectKind::State, body)) else { return };
    if let Ok(producers) = DetachedProducers::decode(&state.producers) {
        check_snapshot(producers);
    }
}

fn check_snapshot(producers: DetachedProducers) {
    let snapshot = producers.into_snapshot(&CONFIG, 1_000);
    assert!(snapshot.is_none_or(|snapshot| DetachedProducers::decode(&snapshot).is_ok()));
}

/// Batches that pass the check must make a segment that can be read, as they do in a compaction.
fn batches(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    correct_checksums(&mut bytes);
    let (mut builder, mut end) = (SegmentBuilder::new(Offset::ZERO, 0), Offset::ZERO);
    if check_batches(&bytes, &mut end, |header, batch| builder.add(header, batch)).is_ok() {
        let segment = builder.finish(ID, end, &[], 1_000);
        let (_, stored) = Trailer::split(&segment.listed, &segment.parts.concat().into()).expect("a valid segment");
        assert_eq!(stored, bytes);
    }
}

fn checkpoint(bytes: &[u8]) {
    drop(Checkpoint::decode(bytes));
    let Some((head, [_, _, _, _, _, _, _, _, body @ ..])) = bytes.split_at_checked(CHECKPOINT_CHECKSUMS_AT) else {
        return;
    };
    let head = [head, &checksum(body).to_be_bytes()].concat();
    drop(Checkpoint::decode(&[&head, &checksum(&head).to_be_bytes()[..], body].concat()));
}

/// The parts of a checkpoint that lie behind its compression and its encryption.
fn checkpoint_body(bytes: &[u8]) {
    drop(decode_message::<Secrets>(bytes));
    if let Ok((contents, _)) = decode_message::<(Contents, Option<SealedSecrets>)>(bytes) {
        contents.tiered_partitions().for_each(|(_, entry)| _ = entry.end());
    }
}

/// The collector of garbage may recognise only names that Highwater makes.
fn object_name(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Some((id, kind)) = name::parse(&text) {
        assert_eq!(name::object_name(PARTITION, id, kind).rsplit('/').next(), text.rsplit('/').next());
    }
}

/// Returns one seed for each decoder, in their order.
pub fn seeds() -> Vec<Vec<u8>> {
    let producer = ProducerId(1);
    let batch = sample(BatchBuilder::new().producer(producer, Default::default(), 0).transactional(), 1_000);
    let header = BatchHeader::parse(&batch).expect("a valid batch");
    let (mut builder, mut producers) = (SegmentBuilder::new(Offset::ZERO, 0), DetachedProducers::default());
    builder.add(&header, &batch);
    producers.take_in(&header, &batch, 1_000);

    let (first_offset, end) = (Offset::ZERO, header.end_offset());
    let segment = builder.finish(ID, end, &[AbortedTransaction { producer, first_offset, marker_offset: end }], 1_000);
    let page = Page { segments: vec![segment.listed] };
    let mut manifest = Manifest::empty(PARTITION, Offset(10));
    manifest.pages.push(PageRef::of(ID, &page));
    manifest.segments.push(SegmentRef { base: end, end: Offset(10), ..segment.listed });
    let producers = producers.into_snapshot(&CONFIG, 1_000).expect("there is a producer");
    let state = EndState { end, open: vec![OpenTransaction { producer, first_offset, is_aborted: true }], producers };

    let tiered = Some(TieredPartition { start: first_offset, revision: 1, stored: Some(manifest.summary(ID, None)) });
    let partitions = vec![SavedPartition { replica_count: 3, leader_epoch: Default::default(), tiered }];
    let topic =
        SavedTopic { id: PARTITION.topic, name: "t".into(), configs: Default::default(), is_mirror: false, partitions };
    let checkpoint =
        Checkpoint { contents: Contents { topics: vec![topic], ..Contents::default() }, ..Checkpoint::default() };

    let body = |framed: &[u8]| framed[FRAME_BYTES.0..framed.len() - FRAME_BYTES.1].to_vec();
    let seeds: [Vec<u8>; DECODERS.len()] = [
        body(&manifest.encode()),
        body(&page.encode()),
        body(&segment.parts[1]),
        body(&state.encode()),
        [&batch[..], &end.0.to_be_bytes(), &abort_marker(producer)[8..]].concat(),
        checkpoint.encode().expect("a checkpoint encodes").concat(),
        encode_message(&(&checkpoint.contents, &checkpoint.secrets)).expect("a checkpoint encodes"),
        name::object_name(PARTITION, ID, ObjectKind::Segment).into_bytes(),
    ];
    (0..).zip(seeds).map(|(kind, seed)| [vec![kind], seed].concat()).collect()
}

//! The stored formats. `sample/` holds one object of each kind, as a past release wrote it. Never write these files
//! again: add a sample for a new format beside them.

use super::partition;
use crate::objects::frame::{checksum, seal};
use crate::objects::manifest::{Manifest, Page, PageRef};
use crate::objects::name::{ObjectKind, object_name, parse};
use crate::objects::segment::{Trailer, check_batches};
use crate::objects::state::{EndState, OpenTransaction};
use bytes::Bytes;
use highwater_ids::*;
use highwater_log::partition::tier::DetachedProducers;
use highwater_metadata::image::tiers::ObjectId;
use proptest::prelude::*;

const MANIFEST: &[u8] = include_bytes!("sample/1.manifest");
const PAGE: &[u8] = include_bytes!("sample/1.page");
const SEGMENT: &[u8] = include_bytes!("sample/1.segment");
const STATE: &[u8] = include_bytes!("sample/1.state");

#[test]
fn the_objects_of_format_1_open() {
    let (manifest, page) = (Manifest::decode(MANIFEST).unwrap(), Page::decode(PAGE).unwrap());
    assert_eq!((manifest.partition, manifest.end, manifest.last_epoch), (partition(), Offset(20), LeaderEpoch(4)));
    assert_eq!((manifest.compaction.clean_end, manifest.compaction.dirty_since_ms), (Offset(12), Some(2_000)));
    assert_eq!(manifest.pages, [PageRef::of(ObjectId { revision: 2, random: 0xb }, &page)]);
    assert_eq!(
        (manifest.direct_objects().count(), manifest.encode(), page.encode()),
        (3, MANIFEST.into(), PAGE.into())
    );

    let (trailer, batches) = Trailer::split(&page.segments[0], &Bytes::from_static(SEGMENT)).unwrap();
    let (mut next, mut times) = (trailer.base, Vec::new());
    check_batches(&batches, &mut next, |header, _| times.push(header.max_timestamp_ms)).unwrap();
    assert_eq!((next, times), (Offset(12), vec![1_000, 1_001]));
    assert_eq!(trailer.aborted().map(|row| (row.producer.0, row.marker_offset.0)).collect::<Vec<_>>(), [(7, 25)]);

    let state = EndState::decode(STATE).unwrap();
    assert_eq!(state.open, [OpenTransaction { producer: ProducerId(7), first_offset: Offset(11), is_aborted: true }]);
    let producers = DetachedProducers::decode(&state.producers).unwrap();
    assert_eq!(producers.open_transactions().collect::<Vec<_>>(), [(Offset(11), ProducerId(7))]);
}

#[test]
fn every_flipped_bit_and_every_cut_is_seen() {
    let listed = Page::decode(PAGE).unwrap().segments[0];
    let opens = |bytes: &[u8]| {
        Manifest::decode(bytes).is_ok()
            || Page::decode(bytes).is_ok()
            || EndState::decode(bytes).is_ok()
            || Trailer::split(&listed, &Bytes::copy_from_slice(bytes)).is_ok()
    };
    for object in [MANIFEST, PAGE, SEGMENT, STATE] {
        assert!(opens(object));
        for at in 0..object.len() {
            let mut flipped = object.to_vec();
            flipped[at] ^= 1 << (at % 8);
            assert!(!opens(&flipped) && !opens(&object[..at]), "byte {at} of {}", object.len());
        }
    }
}

#[test]
fn a_newer_format_and_a_gap_are_refused_with_their_reason() {
    let mut newer = MANIFEST[..MANIFEST.len() - 4].to_vec();
    newer[5] = 2;
    newer.extend(checksum(&newer).to_be_bytes());
    assert!(Manifest::decode(&newer).unwrap_err().0.contains("needs a newer Highwater"));
    let mut manifest = Manifest::decode(MANIFEST).unwrap();
    manifest.segments[0].base += 1;
    assert!(Manifest::decode(&manifest.encode()).unwrap_err().0.contains("do not adjoin"));
}

#[test]
fn names_sort_by_revision_and_are_parsed() {
    let name = |revision| object_name(partition(), ObjectId { revision, random: 0xab }, ObjectKind::Page);
    assert_eq!(name(9), "topics/00000000-0000-0000-0000-000000000009/3/00000000000000000009-00000000000000ab.page");
    assert!(name(9) < name(10));
    assert_eq!(parse(&name(9)), Some((ObjectId { revision: 9, random: 0xab }, ObjectKind::Page)));
    assert_eq!([parse("9-ab.page"), parse(&format!("{}#1", name(9)))], [None, None]);
}

proptest! {
    #[test]
    fn no_body_makes_a_decoder_panic(body in proptest::collection::vec(prop_oneof![Just(0u8), any::<u8>()], 0..200)) {
        let _ = Manifest::decode(&seal(ObjectKind::Manifest, &body));
        let _ = Page::decode(&seal(ObjectKind::Page, &body));
        let _ = Trailer::decode(&seal(ObjectKind::Segment, &body));
        let _ = EndState::decode(&seal(ObjectKind::State, &body));
    }
}

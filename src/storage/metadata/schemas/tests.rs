use super::edits::{CHANGE_BYTES_MAX, EditRefusal, in_changes};
use super::state::Schemas;
use crate::intent::Intent;
use crate::levels::Feature;
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::*;
use proptest::prelude::*;
use prost::Message;
use std::collections::BTreeMap;

fn put(subject: &str, version: i32, text: u8, id: Option<i32>) -> Kind {
    let schema = StoredSchema { guid: vec![text; 16], fingerprint: vec![text], ..StoredSchema::default() };
    let version = StoredVersion { version, id: id.unwrap_or(0), ..StoredVersion::default() };
    Kind::Put(PutVersion {
        subject: subject.into(),
        version: Some(version),
        schema: Some(schema),
        picks_id: id.is_none(),
        upload_checksum: None,
    })
}

fn delete(subject: &str, is_permanent: bool) -> Kind {
    Kind::Delete(DeleteVersions { subject: subject.into(), version: None, is_permanent })
}

fn change(edits: impl IntoIterator<Item = Kind>) -> SchemasChange {
    SchemasChange { edits: edits.into_iter().map(SchemaEdit::from).collect(), ..SchemasChange::default() }
}

#[test]
fn a_change_is_refused_whole_if_its_subject_has_changed_or_an_id_is_taken() {
    let mut state = Schemas::default();
    let planned =
        |text| SchemasChange { subject_revisions: [("a".into(), 0)].into(), ..change([put("a", 1, text, None)]) };
    assert_eq!(state.apply(&planned(1)), Ok(()));
    state.apply(&change([put("b", 1, 2, None), delete("b", true)])).unwrap();
    let before = state.clone();
    assert_eq!(state.apply(&planned(3)), Err(EditRefusal::Stale));
    assert_eq!(state.apply(&change([put("c", 1, 3, Some(7)), put("d", 1, 4, Some(2))])), Err(EditRefusal::IdTaken(2)));
    assert_eq!(state, before);
}

fn large(subject: &str, text: u8, packed_bytes: usize, body_bytes: u32) -> Vec<SchemasChange> {
    let Kind::Put(mut put) = put(subject, 1, text, None) else { panic!("a put") };
    let body = Vec::from_iter((text..=250).cycle().take(packed_bytes));
    put.schema = put.schema.map(|schema| StoredSchema { body, body_bytes, ..schema });
    in_changes(vec![Kind::Put(put).into()])
}

#[test]
fn a_large_schema_arrives_in_parts_that_survive_a_snapshot_and_never_mix() {
    let (mut state, a, b) = (Schemas::default(), large("a", 1, 600_000, 0), large("b", 2, 600_000, 0));
    assert!(a.len() == 3 && a.iter().all(|change| change.encoded_len() <= CHANGE_BYTES_MAX));
    [&a[0], &a[1], &b[0]].into_iter().for_each(|change| state.apply(change).unwrap());
    assert_eq!([state.apply(&a[2]), state.apply(&b[2])], [Err(EditRefusal::Stale), Err(EditRefusal::Stale)]);
    assert_eq!(Schemas::decode(&state.encode()).unwrap(), state);
    [&b[1], &b[0], &b[2]].into_iter().for_each(|change| state.apply(change).unwrap());
    let bodies = Vec::from_iter(state.schemas.values().map(|schema| &schema.body));
    assert!(bodies == [&Vec::from_iter((2..=250).cycle().take(600_000))] && state.bytes < 601_000);

    let mut restored = Schemas::default();
    in_changes(state.as_edits()).iter().for_each(|change| restored.apply(change).unwrap());
    assert_eq!((&restored.schemas, restored.bytes), (&state.schemas, state.bytes));
}

#[test]
fn a_schema_that_release_0_5_cannot_apply_or_read_waits_for_its_level() {
    let features = |changes: Vec<SchemasChange>| {
        Vec::from_iter(changes.iter().flat_map(|change| Intent::ChangeSchemas(change.encode_to_vec()).feature()))
    };
    assert_eq!(features(large("a", 1, 250_000, 2 << 20)), []);
    assert_eq!(features(large("a", 1, 9, (2 << 20) + 1)), [Feature::LargeSchemas]);
    assert_eq!(features(large("a", 1, 300_000, 0)), [Feature::LargeSchemas; 2]);
}

fn edit() -> impl Strategy<Value = Kind> {
    let subject = || prop::sample::select(vec!["a", "b", ":.eu:a"]);
    prop_oneof![
        3 => (subject(), 1..4, 1..6u8, prop::option::of(1..9)).prop_map(|(subject, version, text, id)| put(subject, version, text, id)),
        1 => (subject(), any::<bool>()).prop_map(|(subject, is_permanent)| delete(subject, is_permanent)),
    ]
}

proptest! {
    #[test]
    fn an_id_keeps_its_schema_through_all_edits_and_through_its_stored_forms(edits in prop::collection::vec(edit(), 1..40)) {
        let (mut state, mut named) = (Schemas::default(), BTreeMap::new());
        for edit in edits {
            drop(state.apply(&change([edit])));
            for (context, ids) in &state.ids {
                for (id, guid) in ids {
                    named.entry((context.clone(), *id)).or_insert(*guid);
                }
            }
            prop_assert!(named.iter().all(|((context, id), guid)| state.guid_of(context, *id) == Some(*guid)));
        }
        prop_assert_eq!(&Schemas::decode(&state.encode()).unwrap(), &state);
        let mut rebuilt = Schemas::default();
        in_changes(state.as_edits()).iter().for_each(|change| rebuilt.apply(change).unwrap());
        prop_assert_eq!((&rebuilt.ids, &rebuilt.schemas, rebuilt.bytes), (&state.ids, &state.schemas, state.bytes));
    }
}

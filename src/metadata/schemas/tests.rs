use super::edits::{EditRefusal, in_changes};
use super::state::Schemas;
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn put(subject: &str, version: i32, text: u8, id: Option<i32>) -> Kind {
    let schema = StoredSchema { guid: vec![text; 16], fingerprint: vec![text], ..StoredSchema::default() };
    let version = StoredVersion { version, id: id.unwrap_or(0), ..StoredVersion::default() };
    Kind::Put(PutVersion {
        subject: subject.into(),
        version: Some(version),
        schema: Some(schema),
        picks_id: id.is_none(),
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

use super::cache::Cache;
use super::content::{Content, Entry, Reference};
use super::copy::Copied;
use super::error::ErrorKind;
use super::view::View;
use highwater_budget::{Pool, Share};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;

fn entry(subject: &str, version: i32, referred: &[&str]) -> Entry {
    let reference = |subject: &&str| Reference { name: "n".into(), subject: subject.to_string(), version: 1 };
    let content = Content { references: referred.iter().map(reference).collect(), ..Content::default() };
    Entry { subject: Some(subject.into()), version: Some(version), id: Some(1), content, ..Entry::default() }
}

#[test]
fn a_copy_puts_each_version_behind_those_that_it_needs_and_survives_a_circle() {
    let mut copied = Copied::default();
    for one in [
        entry("a", 1, &["b"]),
        entry("a", 2, &[]),
        entry("b", 1, &["c", "lost"]),
        entry("c", 1, &[]),
        entry("x", 1, &["y"]),
        entry("y", 1, &["x"]),
    ] {
        copied.add(one);
    }
    let order = Vec::from_iter(copied.in_order().iter().map(|one| format!("{}{}", one.place().0, one.place().1)));
    assert_eq!(order, ["c1", "b1", "a1", "a2", "y1", "x1"]);
}

#[test]
fn two_prints_of_a_schema_with_a_reference_compare_as_equal() {
    let with_text =
        |text: &str, entry: Entry| Entry { content: Content { text: text.into(), ..entry.content.clone() }, ..entry };
    let mut copied = Copied::default();
    copied.add(with_text(r#"{"type":"fixed","name":"p.F","size":1}"#, entry("f", 1, &[])));
    let [full, short] = ["p.F", "F"].map(|name| {
        let text = format!(r#"{{"type":"record","name":"p.R","fields":[{{"name":"f","type":"{name}"}}]}}"#);
        copied.comparable_text(&with_text(&text, entry("r", 1, &["f"])))
    });
    assert_eq!(full, short);
}

#[test]
fn the_guid_of_a_plain_schema_is_the_md5_of_its_text() {
    let content = Content { text: r#""string""#.into(), ..Content::default() };
    assert_eq!(content.guid().simple().to_string(), "095d71cf12556b9d5e330ad575b3df5d");
}

#[test]
fn no_schema_is_finally_missing_while_a_restore_runs() {
    let kind_under = |ownership| {
        let mut image = Image::default();
        image.tiers.bucket.ownership = ownership;
        let cache = Cache::new(&Pool::new(Share::SchemaCache, 1 << 20));
        let view = View { schemas: image.schemas.clone(), image: image.into(), cache, new_bytes_max: 0 };
        [ErrorKind::NoSchema, ErrorKind::InvalidSchema].map(|kind| view.unless_restoring(kind.because("")).kind)
    };
    assert_eq!(kind_under(Ownership::Restoring), [ErrorKind::Unavailable, ErrorKind::InvalidSchema]);
    assert_eq!(kind_under(Ownership::default()), [ErrorKind::NoSchema, ErrorKind::InvalidSchema]);
}

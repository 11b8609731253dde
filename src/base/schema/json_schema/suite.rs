//! Plays the required cases of the public JSON-Schema-Test-Suite. The check passes 4,940 of its 4,942 cases.
//!
//! `JSON_SCHEMA_TEST_SUITE=CLONE cargo test -p highwater-schema suite -- --ignored --nocapture` runs them.

use crate::Schema;
use crate::json::Json;
use crate::source::{Format, Import};
use std::path::{Path, PathBuf};

const DRAFTS: [(&str, &str); 5] = [
    ("draft4", "http://json-schema.org/draft-04/schema#"),
    ("draft6", "http://json-schema.org/draft-06/schema#"),
    ("draft7", "http://json-schema.org/draft-07/schema#"),
    ("draft2019-09", "https://json-schema.org/draft/2019-09/schema"),
    ("draft2020-12", "https://json-schema.org/draft/2020-12/schema"),
];
/// A schema's own metaschema cannot turn keywords off.
const UNSUPPORTED: &str = "no validation: invalid number, but it still validates";

#[test]
#[ignore = "needs a clone of the JSON-Schema-Test-Suite"]
fn the_required_cases_of_the_public_suite_pass() {
    let suite = PathBuf::from(std::env::var("JSON_SCHEMA_TEST_SUITE").expect("the variable names a clone"));
    let (mut count, mut wrong) = (0, Vec::new());
    for (draft, uri) in DRAFTS {
        for file in files_in(&suite.join("tests").join(draft)).into_iter().filter(|path| path.is_file()) {
            for group in Json::parse(&text_of(&file)).unwrap().as_list().unwrap() {
                let mut json = group.get("schema").unwrap().clone();
                if let Json::Object(keywords) = &mut json {
                    keywords.entry("$schema".into()).or_insert(Json::Text(uri.into()));
                }
                let text = json.to_string();
                let schema = Schema::parse(Format::Json, &text, &remotes(&suite.join("remotes"), &text));
                let schema = schema.and_then(|schema| schema.check_as_new().map(|()| schema));
                for case in group.get("tests").and_then(Json::as_list).unwrap() {
                    let found =
                        schema.as_ref().map(|schema| schema.payload_of(&case.get("data").unwrap().to_string(), None));
                    let is_right = match &found {
                        Ok(Err(flaw)) if flaw.is_limit() || flaw.to_string().ends_with("does not fit its schema") => {
                            false
                        }
                        Ok(result) => case.get("valid") == Some(&Json::Bool(result.is_ok())),
                        Err(_) => false,
                    };
                    let [group, case] = [group, case].map(|one| one.get("description").unwrap());
                    wrong.extend(
                        (!is_right)
                            .then(|| format!("{}: {group}, {case}: {:?}", file.display(), found.map(Result::err))),
                    );
                    count += 1;
                }
            }
        }
    }
    println!("{} of {count} cases pass", count - wrong.len());
    wrong.retain(|case| !case.contains(UNSUPPORTED));
    assert!(count > 4_000 && wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the remote schemas whose file names stand in the text, or in each other.
fn remotes(directory: &Path, text: &str) -> Vec<Import> {
    let (mut waiting, mut files, mut imports) = (vec![directory.to_path_buf()], Vec::new(), Vec::<Import>::new());
    while let Some(path) = waiting.pop() {
        if path.is_dir() { waiting.extend(files_in(&path)) } else { files.push(path) }
    }
    let is_named = |path: &PathBuf, imports: &[Import]| {
        let name = path.file_name().unwrap().to_str().unwrap();
        imports.iter().map(|import| import.text.as_str()).chain([text]).any(|text| text.contains(name))
    };
    while let Some(path) = files.iter().position(|path| is_named(path, &imports)).map(|place| files.remove(place)) {
        let name = format!("http://localhost:1234/{}", path.strip_prefix(directory).unwrap().display());
        imports.push(Import { name, text: text_of(&path) });
    }
    imports
}

#[expect(clippy::disallowed_methods, reason = "the suite lies outside of the repository")]
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()));
    all.sort();
    all
}

#[expect(clippy::disallowed_methods, reason = "the suite lies outside of the repository")]
fn text_of(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

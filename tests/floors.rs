//! Checks that imports go only downward. A crate may depend only on crates of lower layers, which `src/lib.rs` draws.
//! Inside a crate of `src/` or `chaos/`, no files import each other in a circle. Three more rules about the source are
//! checked here, because the compiler cannot check them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Reads the directory and the layer of each crate from the drawing. A row has names, and after a `·` their subjects.
fn layers() -> BTreeMap<String, (&'static str, usize)> {
    let lines = include_str!("../src/lib.rs").lines().filter_map(|line| line.strip_prefix("//! "));
    let (mut layers, mut directory, mut layer) = (BTreeMap::new(), "", usize::from(u8::MAX));
    for line in lines {
        if let Some((names, _)) = line.split_once('·') {
            layer -= 1;
            layers.extend(names.split_whitespace().map(|name| (name.to_string(), (directory, layer))));
        } else if let Some((name, _)) = line.split_once("/ ") {
            directory = name;
        }
    }
    layers
}

fn manifest(directory: &str) -> toml::Table {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory).join("Cargo.toml");
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display())).parse().expect("TOML")
}

fn names(table: Option<&toml::Value>) -> BTreeSet<String> {
    table.and_then(toml::Value::as_table).into_iter().flat_map(|table| table.keys().cloned()).collect()
}

#[test]
fn imports_go_only_downward() {
    let layers = layers();
    let known = names(manifest(".")["workspace"].get("dependencies"));
    let crate_of = |name: &String| Some(name.strip_prefix("highwater-")?.replace('-', "_"));
    let crates: BTreeSet<String> = known.iter().filter_map(crate_of).filter(|name| name != "test_features").collect();
    assert_eq!(layers.keys().cloned().collect::<BTreeSet<_>>(), crates, "src/lib.rs must draw each crate");
    let mut wrong = Vec::new();
    for (name, (directory, layer)) in &layers {
        let manifest = manifest(&format!("src/{directory}/{name}"));
        let used = [names(manifest.get("dependencies")), names(manifest.get("dev-dependencies"))];
        for other in used.iter().flatten().filter_map(crate_of) {
            if layers.get(&other).is_some_and(|(_, of_other)| of_other >= layer) {
                wrong.push(format!("{name} imports {other}"));
            }
        }
    }
    assert!(wrong.is_empty(), "imports that go up or sideways:\n{}", wrong.join("\n"));
}

#[test]
fn the_tests_of_one_crate_get_the_features_of_all_libraries() {
    let listed = names(manifest("tests/features").get("dependencies"));
    let libraries = names(manifest(".")["workspace"].get("dependencies"));
    let missing: Vec<_> = libraries.difference(&listed).filter(|name| !name.starts_with("highwater-")).collect();
    assert!(missing.is_empty(), "add {missing:?} to tests/features/Cargo.toml");
}

fn rust_files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("src is readable") {
        let path = entry.expect("entry").path();
        if path.is_dir() {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
}

/// A log in JSON has the fields of a line beside its own keys, so such a field would give one key twice.
#[test]
fn no_field_of_a_log_line_has_the_name_of_a_key_of_the_log() {
    let field = r#"\b(error|warn|info|debug)!\(([^"]*,)?\s*[%?]?(target|level|timestamp|message)\s*[=,]"#;
    let field = regex::Regex::new(field).expect("a pattern");
    assert!(field.is_match(r#"logging::warn!(%broker, ?target, "dialed")"#));
    let mut files = Vec::new();
    rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut files);
    files.retain(|path| field.is_match(&fs::read_to_string(path).expect("readable")));
    assert!(files.is_empty(), "rename the field in {files:?}");
}

/// The compiler cannot tell that an exported item is unused. This test notices it, unless the name is a common one.
#[test]
fn other_crates_name_each_public_function_and_constant() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = Vec::new();
    ["src", "tests", "benches", "fuzz/src"].iter().for_each(|top| rust_files(&root.join(top), &mut files));
    let texts: Vec<String> = files.iter().map(|file| fs::read_to_string(file).expect("readable")).collect();
    let mut words_of: HashMap<PathBuf, HashSet<&str>> = HashMap::new();
    let mut public = Vec::new();
    for (file, text) in files.iter().zip(&texts) {
        let file = file.strip_prefix(root).expect("in the repository");
        let (mut own, mut of_macros) = (Vec::new(), Vec::new());
        for line in text.lines() {
            let words = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_' && letter != '$');
            let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
            // An exported macro expands in other crates.
            if words.contains(&"$crate") { &mut of_macros } else { &mut own }.extend_from_slice(&words);
            if let ["pub", "async" | "const", "fn", name, ..] | ["pub", "fn" | "const" | "static", name, ..] = words[..]
            {
                public.extend((file.starts_with("src") && !name.starts_with('$')).then_some((file, name)));
            }
        }
        words_of
            .entry(file.iter().take(if file.starts_with("src") { 3 } else { 2 }).collect())
            .or_default()
            .extend(own);
        words_of.entry("a macro".into()).or_default().extend(of_macros);
    }
    assert!(public.len() > 500, "the test finds no public items");
    let users = |name: &str| words_of.values().filter(|words| words.contains(name)).take(2).count();
    public.retain(|(file, name)| users(name) == 1 && !file.ends_with("build.rs"));
    assert!(public.is_empty(), "only their own crates use these items; make them pub(crate): {public:#?}");
}

/// Adds the paths of a `use` tree such as `super::{a::B, c}` to `found`.
fn expand(prefix: &str, tree: &str, found: &mut Vec<String>) {
    let tree = tree.trim();
    let Some((head, rest)) = tree.split_once('{') else {
        if !tree.is_empty() {
            found.push(format!("{prefix}{tree}"));
        }
        return;
    };
    let prefix = format!("{prefix}{}", head.trim());
    let items = rest.strip_suffix('}').expect("each brace is closed");
    let (mut depth, mut from) = (0, 0);
    for (at, letter) in items.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                expand(&prefix, &items[from..at], found);
                from = at + 1;
            }
            _ => {}
        }
    }
    expand(&prefix, &items[from..], found);
}

/// Returns all paths in a file that begin with `crate`, `super` or `self`, without those in comments and unit tests.
fn paths(text: &str) -> Vec<String> {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: Vec<&str> = text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
    let mut found = Vec::new();
    for statement in code.join("\n").split(';') {
        let import = statement.split("\n").position(|line| line.trim_start_matches("pub ").starts_with("use "));
        if let Some(first) = import {
            let lines: Vec<&str> = statement.split('\n').skip(first).collect();
            expand("", lines.join(" ").trim_start_matches("pub ").trim_start_matches("use "), &mut found);
            continue;
        }
        for word in statement.split(|letter: char| !letter.is_alphanumeric() && letter != '_' && letter != ':') {
            if ["crate::", "super::", "self::"].iter().any(|start| word.starts_with(start)) {
                found.push(word.to_string());
            }
        }
    }
    found
}

/// Returns the file that a path leads to, as the names of its modules. `from` is the file with the path.
fn target(path: &str, from: &[String], files: &BTreeMap<Vec<String>, PathBuf>) -> Option<Vec<String>> {
    let mut words = path.split("::").map(str::trim).peekable();
    let mut place = match words.peek()? {
        &"crate" => from[..1].to_vec(),
        &"super" | &"self" => from.to_vec(),
        _ => return None,
    };
    for word in words {
        match word {
            "crate" | "self" => {}
            "super" => drop(place.pop()),
            name => place.push(name.to_string()),
        }
    }
    while !place.is_empty() && !files.contains_key(&place) {
        place.pop();
    }
    Some(place).filter(|place| place.len() > 1 && place != from)
}

#[test]
fn the_files_of_a_crate_do_not_import_each_other_in_circles() {
    let of_broker = layers().into_iter().map(|(name, (directory, _))| format!("src/{directory}/{name}"));
    let of_chaos = ["", "/checker", "/powercut", "/powercut/shim"].map(|name| format!("chaos{name}/src"));
    let mut files: BTreeMap<Vec<String>, PathBuf> = BTreeMap::new();
    for name in of_broker.chain(of_chaos) {
        let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(&name), Vec::new());
        rust_files(&root, &mut found);
        for path in found {
            let below = path.strip_prefix(&root).expect("in the crate").with_extension("");
            let mut names = vec![name.clone()];
            names.extend(below.iter().map(|module| module.to_string_lossy().into_owned()));
            names.retain(|module| !["mod", "lib", "main"].contains(&module.as_str()));
            if !names.iter().any(|module| module.contains("test") || module.contains("stories")) {
                files.insert(names, path);
            }
        }
    }
    let mut imports: BTreeMap<&Vec<String>, BTreeSet<Vec<String>>> = BTreeMap::new();
    for (names, path) in &files {
        let text = fs::read_to_string(path).expect("readable");
        imports.insert(names, paths(&text).into_iter().filter_map(|path| target(&path, names, &files)).collect());
    }
    assert!(imports.values().map(BTreeSet::len).sum::<usize>() > 500, "the test finds no imports");
    // A file that imports no other, or that no other imports, is in no circle. Without all of these, circles are left.
    loop {
        let imported: BTreeSet<Vec<String>> = imports.values().flatten().cloned().collect();
        let before = imports.len();
        imports.retain(|names, targets| !targets.is_empty() && imported.contains(*names));
        if imports.len() == before {
            break;
        }
        let left: BTreeSet<Vec<String>> = imports.keys().map(|names| names.to_vec()).collect();
        imports.values_mut().for_each(|targets| targets.retain(|target| left.contains(target)));
    }
    let lines = imports.iter().map(|(names, targets)| {
        let targets: Vec<String> = targets.iter().map(|target| target.join("::")).collect();
        format!("{} imports {}", names.join("::"), targets.join(", "))
    });
    let circles: Vec<String> = lines.collect();
    assert!(
        circles.is_empty(),
        "files import each other in a circle; move what they share to a file that imports neither:\n{}",
        circles.join("\n")
    );
}

#[test]
fn the_check_for_circles_reads_nested_imports() {
    let text = "use super::{a::{B, c}, d};\nfn e() { crate::f::G::new(); }\n// super::h\n#[cfg(test)]\nmod tests {";
    assert_eq!(paths(text), ["super::a::B", "super::a::c", "super::d", "crate::f::G::new"]);
}

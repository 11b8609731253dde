//! Plays a directory of golden scripts. Each line is an event, and the lines with `->` below it show its outcome.
//!
//! `GOLDEN=write cargo test --lib golden` rewrites the scripts with the present outcomes. Read the difference before you
//! keep it.

use highwater_platform::disk;
use std::path::Path;

/// The state that one script acts on.
pub(crate) trait ScriptWorld {
    fn new() -> Self;
    /// Plays the event of one line, and returns its outcomes.
    fn act(&mut self, words: &[&str]) -> Vec<String>;
    /// Checks the invariants.
    fn check(&self) -> Result<(), String>;
}

/// Plays a script, and returns its text with the present outcomes. The outcomes in `script` are ignored.
pub(crate) fn play<W: ScriptWorld>(script: &str) -> String {
    let mut world = W::new();
    let mut text = String::new();
    for line in script.lines() {
        let words = line.trim();
        if words.starts_with("->") {
            continue;
        }
        text.push_str(line.trim_end());
        text.push('\n');
        if words.is_empty() || words.starts_with('#') {
            continue;
        }
        let words: Vec<&str> = words.split_whitespace().collect();
        for output in world.act(&words) {
            text.push_str(&format!("    -> {output}\n"));
        }
        if let Err(broken) = world.check() {
            text.push_str(&format!("    -> BROKEN: {broken}\n"));
        }
    }
    text
}

/// Checks every script of `directory`, which is relative to the repository.
pub(crate) fn assert_all_play_as_written<W: ScriptWorld>(directory: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let names = disk::list(&directory).unwrap().into_iter().map(|entry| entry.name);
    let scripts: Vec<String> = names.filter(|name| name.ends_with(".script")).collect();
    assert!(scripts.len() >= 10, "scripts are missing; found only {scripts:?}");
    let mut wrong = Vec::new();
    for name in scripts {
        let path = directory.join(&name);
        let expected = String::from_utf8(disk::read_file(&path).unwrap().unwrap()).unwrap();
        let found =
            std::panic::catch_unwind(|| play::<W>(&expected)).unwrap_or_else(|_| format!("BROKEN: {name} panics\n"));
        if found.contains("BROKEN") {
            wrong.push(format!("{name}\n{found}"));
            continue;
        }
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            disk::write_atomic(&path, found.as_bytes()).unwrap();
        } else if let Some(number) =
            (0..).zip(found.lines()).position(|(n, line)| expected.lines().nth(n) != Some(line))
        {
            let line = |text: &str| text.lines().nth(number).unwrap_or("(the end)").to_string();
            wrong.push(format!(
                "{name}, line {}:\n  expected {}\n  found    {}",
                number + 1,
                line(&expected),
                line(&found)
            ));
        } else if expected.lines().count() != found.lines().count() {
            wrong.push(format!("{name} has more lines than its outcomes"));
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

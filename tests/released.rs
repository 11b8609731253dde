//! Checks that the present build keeps the interfaces of every released version, and opens its data.
//!
//! `tests/released/VERSION/` records the interfaces of a release. After a release, write its folder from the release's
//! commit: `RELEASED=VERSION cargo test --test integration -- _is_kept _are_kept`. Write `values.txt` by hand.

mod cluster;
mod format_four;
mod format_three;
mod format_two;
mod groups;
mod jobs;
mod layout;
mod levels;
pub mod rollback;
mod schemas;
mod skipped;
mod story;
mod surface;

use crate::support::{HIGHWATER, run};
use cluster::{FixedNodes, Format};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the folder of each released version, the oldest first.
fn released() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Ok(version) = std::env::var("RELEASED") {
        let folder = folder.join(version);
        fs::create_dir_all(&folder).expect("a folder");
        return vec![folder];
    }
    let entries = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let mut versions: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    versions.sort();
    assert!(!versions.is_empty(), "tests/released has no folder of a release");
    versions
}

/// Returns the lines of a release that were given up on purpose. In the file each line has its reason after a `#`.
fn given_up(version: &Path) -> BTreeSet<String> {
    let text = fs::read_to_string(version.join("given-up.txt")).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines
        .map(|line| {
            let (line, reason) = line
                .split_once(" # ")
                .unwrap_or_else(|| panic!("{line}: add ` # ` and the reason why this was given up"));
            assert!(!reason.trim().is_empty());
            line.trim().to_string()
        })
        .collect()
}

/// Checks that each line of a released interface still exists. Additions pass. Removed and changed lines fail.
fn assert_kept(name: &str, present: &BTreeSet<String>) {
    for version in released() {
        if std::env::var_os("RELEASED").is_some() {
            write_lines(&version.join(name), present);
        }
        assert_kept_since(&version, name, present);
    }
}

fn assert_kept_since(version: &Path, name: &str, present: &BTreeSet<String>) {
    let file = version.join(name);
    let text = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let lost = surface::missing_or_changed(&text, present, &given_up(version));
    assert!(
        lost.is_empty(),
        "programs that work with {} may break:\n{}\n\n\
         Keep these lines, or repeat them in that folder's given-up.txt with a reason.",
        version.file_name().expect("a name").display(),
        lost.join("\n")
    );
}

fn write_lines(file: &Path, lines: &BTreeSet<String>) {
    fs::write(file, lines.iter().flat_map(|line| [line, "\n"]).collect::<String>()).expect("written");
}

#[test]
fn the_command_line_is_kept() {
    assert_kept("commands.txt", &surface::commands());
}

#[test]
fn names_of_loggers_are_kept() {
    assert_kept("loggers.txt", &surface::loggers());
}

#[test]
fn events_are_kept() {
    assert_kept("events.txt", &surface::events());
}

/// A new required argument would break scripts that work with a release.
#[test]
fn no_new_argument_is_required() {
    let present = surface::commands();
    for version in released() {
        let released: BTreeSet<String> =
            fs::read_to_string(version.join("commands.txt")).expect("lines").lines().map(String::from).collect();
        assert_eq!(surface::newly_required(&released, &present), Vec::<String>::new(), "{}", version.display());
    }
    let lines = |lines: &[&str]| lines.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
    let (before, now) = (
        lines(&["x", "x <1> = a value"]),
        lines(&["x", "x <1> = a value", "x --new = a value", "x -n = --new", "y --z = a value"]),
    );
    assert_eq!(surface::newly_required(&before, &now), ["x --new"]);
}

/// Tests config values that a release accepted in its file, in variables or in requests.
#[test]
fn released_values_are_still_accepted() {
    for version in released() {
        let text = fs::read_to_string(version.join("values.txt")).expect("lines");
        let refused: Vec<String> = text.lines().filter_map(surface::refused_value).collect();
        assert!(refused.is_empty(), "{}", refused.join("\n"));
    }
}

#[test]
fn configs_are_kept() {
    assert_kept("configs.txt", &surface::configs());
}

#[test]
fn grpc_is_kept() {
    assert_kept("grpc.txt", &surface::grpc());
}

#[test]
fn metrics_are_kept() {
    assert_kept("metrics.txt", &surface::metrics());
}

/// Tests the types that nodes store or send to each other. Older nodes read them during a rolling upgrade and after a
/// downgrade.
#[test]
fn stored_and_sent_types_are_kept() {
    assert_kept("layout.txt", &surface::layout());
}

#[test]
fn kafka_apis_are_kept() {
    assert_kept("kafka.txt", &surface::kafka());
}

#[test]
fn removed_and_changed_lines_are_reported_and_additions_are_not() {
    let present = ["a = 1", "b = 2", "d"].map(String::from).into();
    let lost = |released: &str, given_up: &[&str]| {
        surface::missing_or_changed(released, &present, &given_up.iter().map(ToString::to_string).collect())
    };
    assert!(lost("a = 1\nd\n", &[]).is_empty());
    assert_eq!(lost("a = 1\nb = 1\nc\n", &[]), ["changed: b = 1, now b = 2", "removed: c"]);
    assert_eq!(lost("b = 1\nc\n", &["c"]), ["changed: b = 1, now b = 2"]);
}

/// An archive of the data folders of a release's nodes, without files that a node creates anew.
const DATA: &str = "data.tar.xz";

fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let mut lines = story::state(nodes);
    if nodes.format >= Format::Two {
        lines.extend(format_two::state(nodes));
    }
    if nodes.format >= Format::Three {
        lines.extend(format_three::state(nodes));
    }
    if nodes.format >= Format::Four {
        lines.extend(format_four::state(nodes));
    }
    lines
}

/// These archives hold the same addresses, so they cannot run side by side.
#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_data_of_formats_one_to_three_opens() {
    released().iter().filter(|version| Format::of(version) < Format::Four).for_each(|version| open_data(version));
}

#[test]
fn the_data_of_format_four_opens() {
    released().iter().filter(|version| Format::of(version) >= Format::Four).for_each(|version| open_data(version));
}

fn unpack(version: &Path) -> tempfile::TempDir {
    let (folder, archive) = (tempfile::tempdir().expect("a folder"), version.join(DATA));
    let (archive, into) = (archive.to_str().expect("utf-8 path"), folder.path().to_str().expect("utf-8 path"));
    run("tar", &["-xJf", archive, "-C", into]).assert_ok("tar");
    folder
}

/// Starts this build on the data of a release. It must show the same state as that release, and accept new writes.
fn open_data(version: &Path) {
    let folder = unpack(version);
    let mut nodes = FixedNodes::new(Path::new(HIGHWATER), folder.path(), Format::of(version));
    if nodes.format >= Format::Two {
        format_two::lose_unsynced_records(&nodes);
    }
    if nodes.format >= Format::Three {
        format_three::check_restore(&nodes);
    }
    nodes.start_all();
    assert_eq!(nodes.json(&["cluster", "upgrade", "status"])["level"], 5, "only an operator finalizes");
    let (present, released) = (state(&nodes), fs::read_to_string(version.join("state.txt")).expect("lines"));
    let lost = surface::missing_or_changed(&released, &present, &given_up(version));
    assert!(lost.is_empty(), "{}: {}", version.display(), lost.join("\n"));
    let mut added: Vec<_> = present.iter().filter(|line| !released.contains(line.as_str())).collect();
    added.retain(|line| !format_three::SET_BY_LINK.contains(&line.as_str()));
    assert!(added.is_empty(), "{}: the state has lines that the release did not have: {added:#?}", version.display());
    if ["0.1.0", "0.2.0"].iter().any(|before_balancer| version.ends_with(before_balancer)) {
        assert_eq!(nodes.json(&["balance", "status"])["enabled"], false, "an upgraded cluster keeps its placement");
    }
    story::check_writes(&nodes);
    if nodes.format >= Format::Two {
        format_two::check_writes(&nodes);
    }
    if nodes.format >= Format::Three {
        format_three::check_writes(&nodes);
    }
    if nodes.format >= Format::Four {
        format_four::check_writes(&nodes);
    }
    assert_kept_since(version, "json.txt", &story::json(&nodes));
    match nodes.format {
        Format::One | Format::Two => {}
        Format::Three => levels::check_configs_before_finalizing(&nodes),
        Format::Four => format_four::check_refill(&mut nodes),
    }
}

/// Writes the data folder of a release with that release's own binary:
/// `RELEASED=VERSION RELEASED_BINARY=FILE cargo test --test integration write_the_data -- --ignored`.
#[test]
#[ignore = "run by hand, once for each release"]
fn write_the_data_of_a_release() {
    let binary = std::env::var("RELEASED_BINARY").expect("RELEASED_BINARY names the release's own binary");
    let version = released().pop().expect("RELEASED names the version");
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::new(Path::new(&binary), folder.path(), Format::of(&version));
    story::create_data(&mut nodes);
    format_two::create_data(&nodes);
    format_three::create_data(&nodes);
    format_four::create_data(&mut nodes);
    story::restart_nodes(&mut nodes);
    format_two::create_journaled_topic(&nodes);
    let before_stop = state(&nodes);
    let _lock_holder = jobs::leave_unfinished(&nodes);
    let open_transaction = format_two::leave_unfinished(&nodes);
    story::stop_nodes(&mut nodes);
    // Dropping the producer would try to end its transaction.
    std::mem::forget(open_transaction);
    let (archive, directories) = (version.join(DATA), nodes.archived_directories());
    let (archive, from) = (archive.to_str().expect("utf-8 path"), folder.path().to_str().expect("utf-8 path"));
    // Leave out the reserve file. A node creates it anew, and it is as large as everything else.
    let mut arguments = vec!["--sparse", "--exclude=reserve", "-cJf", archive, "-C", from];
    arguments.extend(directories.iter().map(String::as_str));
    run("tar", &arguments).assert_ok("tar");

    // The expected state is the one that the release itself shows after its recovery.
    format_two::lose_unsynced_records(&nodes);
    nodes.start_all();
    let recovered = state(&nodes);
    assert_eq!(Vec::from_iter(before_stop.difference(&recovered)), [""; 0], "the release keeps its own data");
    assert!(recovered.iter().any(|line| line.contains("journaled-4")), "the release replays its journal");
    write_lines(&version.join("state.txt"), &recovered);
    story::check_writes(&nodes);
    format_two::check_writes(&nodes);
    format_three::check_writes(&nodes);
    format_four::check_writes(&nodes);
    write_lines(&version.join("json.txt"), &story::json(&nodes));
}

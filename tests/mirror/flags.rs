//! Every flag of every `highwater mirror` command has an effect, or is refused.

use super::batches::{WITH_ACLS, commit, purge, run_words};
use super::support::*;
use crate::support::{Cluster, HIGHWATER, run, wait_for};
use rdkafka::consumer::Consumer;
use std::collections::BTreeSet;
use std::time::Duration;

/// A command, a flag, and words that appear in only one of two runs: without the flag, and then with it. `|` separates
/// the arguments of the two runs where the first one uses up its topic.
type Row = (&'static str, &'static str, &'static str);

/// Sent to the cluster that gets the copies.
const FORWARD: &[Row] = &[
    ("check l --topics a", "--source FROM", "name the source"),
    ("check l --source FROM", "--topics a", "choose topics"),
    ("check l --source FROM --topics a", "--exclude-topics a", "No topic matches"),
    ("check l --source FROM --topics a", "--groups g", "No group's offsets"),
    ("check l --source FROM --topics a", "--credentials none", "there is no file 'none'"),
    ("check l --source FROM --topics a", "--no-acls", "does not enforce"),
    ("check l --source FROM --topics a", "--replication-factor 3", "cannot create it"),
    ("check l --source FROM --topics a", "--schemas missing", "Correct --schemas"),
    ("create l --topics a", "--source FROM", r#""name": "a""#),
    ("create l --source FROM --topics b", "--replace", r#""name": "b""#),
    ("create l --source FROM --replace", "--topics c", r#""name": "c""#),
    ("create l --source FROM --replace --topics a", "--exclude-topics a", "No topic matches"),
    ("create l --source FROM --replace --topics a", "--credentials none", "there is no file 'none'"),
    ("create l --source FROM --replace --topics a", "--no-acls", r#""copies_acls": false"#),
    (
        "create l --source FROM --replace --topics d|create l --source FROM --replace --topics e",
        "--replication-factor 3",
        "cannot create it",
    ),
    ("create l --source FROM --replace --topics a", "--schemas missing", "Correct --schemas"),
    ("create l --source FROM --replace --topics .*", "--groups g", "No group's offsets"),
    ("status l", "--partitions", "source_end"),
    ("verify none", "--wait 6m", "the longest wait"),
    ("promote none", "--timeout 2h", "the longest timeout"),
    ("promote l a --timeout 1s|promote l a --timeout 80s", "--allow-active-groups", "later commits are not copied"),
    ("promote l b --timeout 80s|promote l c --timeout 80s", "--deny-writes", "may not write topic c"),
    ("failover l d", "--yes", "confirm with --yes"),
    ("delete none", "--accept-loss", "--delete-copies"),
    ("delete l e", "--delete-copies", r#""name": "e""#),
];

/// Sent to the former source, after topic b has got a tail there, and c has lost its start in the other cluster.
const BACK: &[Row] = &[
    ("reverse back a", "--source FROM", r#""name": "a""#),
    ("reverse back", "--topics a", "never got"),
    ("reverse back --topics [ab]", "--exclude-topics b", "never got"),
    ("reverse back a", "--groups g", "No group's offsets"),
    ("reverse back a", "--credentials none", "there is no file 'none'"),
    ("reverse back a", "--no-acls", r#""copies_acls": false"#),
    ("reverse back a", "--replication-factor 1", r#""replication_factor": 1"#),
    ("reverse back a", "--schemas missing", "Correct --schemas"),
    ("reverse back b", "--cut-tail", r#""name": "b""#),
    ("reverse back c", "--cut-head", r#""name": "c""#),
];

fn play(rows: &[Row], here: &Cluster, other: &Cluster) {
    let observe = |words: String| {
        let words = words.replace("FROM", &other.bootstrap()) + " -o json";
        let done = mirror(here, &Vec::from_iter(words.split(' ')));
        let status = mirror(here, &["status", "-o", "json"]).stdout();
        done.stdout() + &done.stderr() + &status + &run_words(other, "acl list")
    };
    for (command, flag, words) in rows {
        let (first, second) = command.split_once('|').unwrap_or((command, command));
        let (without, with) = (observe(first.to_string()), observe(format!("{second} {flag}")));
        assert_ne!(without.contains(words), with.contains(words), "{command} {flag}\n{without}\n--- with it\n{with}");
    }
}

/// Returns the first word of each entry below a heading of `--help`.
fn listed(command: &[&str], heading: &str) -> Vec<String> {
    let help = run(HIGHWATER, &[&["mirror"], command, &["-h"]].concat()).assert_ok("help").stdout();
    let section = help.lines().skip_while(|line| *line != heading).skip(1).take_while(|line| !line.is_empty());
    let entries = section.filter(|line| line.len() - line.trim_start().len() <= 6);
    entries.filter_map(|line| line.split_whitespace().next()).map(String::from).collect()
}

#[test]
fn the_table_has_every_flag() {
    let first_word = |text: &str| text.split(' ').next().unwrap_or_default().to_string();
    let tried = BTreeSet::from_iter(FORWARD.iter().chain(BACK).map(|row| (first_word(row.0), first_word(row.1))));
    let mut offered = BTreeSet::new();
    for command in listed(&[], "Commands:").into_iter().filter(|command| command != "help") {
        let flags = listed(&[&command], "Options:").into_iter().filter(|flag| flag != "-h,");
        offered.extend(flags.map(|flag| (command.clone(), flag)));
    }
    assert_eq!(offered, tried);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn each_flag_changes_the_outcome_of_its_command() {
    let east = Cluster::start("flags-east", 1, &[&SMALL[..], &WITH_ACLS].concat());
    let west = Cluster::start("flags-west", 1, &SMALL);
    for topic in ["a", "b", "c", "d", "e"] {
        east.create_topic(topic, 1, 1, &[]);
        write(&east, topic, 1..=10);
    }
    run_words(&east, "acl add shop may read topic a");
    commit(&east, "g", "a", 5);
    let member = consumer(&east.bootstrap(), "g");
    member.subscribe(&["a"]).expect("subscribed");
    wait_for("the member reads at the source", DEADLINE, || member.poll(Duration::from_millis(100))?.ok().map(drop));
    play(FORWARD, &west, &east);

    drop(member);
    write(&east, "b", 11..=12);
    purge(&west, "c", 5);
    play(BACK, &east, &west);
}

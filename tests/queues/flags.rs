//! Each flag of `highwater group` and `highwater topic` has an effect, or is refused.

use super::*;
use std::collections::BTreeSet;

/// Commands in their order, each with words of its output. A leading `!` marks a command that must fail. The output has
/// single blanks.
const STEPS: &[(&str, &str)] = &[
    ("topic create t --partitions 3 --validate-only", "could create topic t: 3 partitions"),
    ("!topic describe t", "no topic"),
    ("!topic create t --replication-factor 2", "2"),
    ("!topic create t --config retention.ms=1 --config retention.ms=-1", "more than once"),
    ("topic create t --partitions 1 --replication-factor 1 --config retention.ms=-1", "1 partition with"),
    ("topic config set t retention.ms=5 --validate-only", "could change"),
    ("topic describe t", "retention.ms=-1"),
    ("topic config list t --all", "segment.bytes"),
    ("!topic config list t retention.ms --all", "cannot be used with"),
    ("!topic config set t retention.ms=5 --yes", "leave it out"),
    ("!topic config list t --yes", "leave it out"),
    ("topic config unset t retention.ms --yes", "changed"),
    ("topic grow t --partitions 2", "2 partitions"),
    ("topic elect t --partition 1", "why not 1 not needed"),
    ("!topic elect t --yes", "--unclean"),
    ("topic elect t --unclean --yes", "already have a leader"),
    ("topic reassign t --partition 1 --replicas 1 --no-wait", "1 partitions of topic t began"),
    ("topic reassign t --replicas 1", "complete"),
    ("topic reassign t --replication-factor 1 --dry-run", "changes 0 partitions"),
    ("!topic reassign t --status --no-wait", "cannot be used with"),
    ("!topic reassign t --cancel --no-wait", "cannot be used with"),
    ("!topic reassign t --status --replicas 1", "cannot be used with"),
    ("!topic reassign t --status --partition 9", "no partition 9"),
    ("!topic reassign typo --status", "no topic"),
    ("!topic reassign t --cancel", "is being moved"),
    ("!topic purge t --before-offset 1", "--partition"),
    ("topic purge jobs --partition 0 --before-offset 1 --dry-run", "as many as 1 records of topic jobs"),
    ("topic delete jobs --dry-run", "nothing was changed"),
    ("!topic delete jobs --dry-run --yes", "cannot be used with"),
    ("topic purge jobs --partition 0 --before-offset 1 --yes", "0 1 purged"),
    ("group reset-offsets g --topic jobs --to-earliest --dry-run", "jobs 0 - 1"),
    ("!group describe g", "no consumer group"),
    ("group reset-offsets g --topic jobs --to-offset 2 --execute", "group g is new"),
    ("group reset-offsets g --all-topics --shift-by 1", "jobs 0 2 3"),
    ("group reset-offsets g --all-topics --to-latest", "jobs 0 2 5"),
    ("group reset-offsets g --all-topics --by-duration 1h", "jobs 0 2 1"),
    ("group reset-offsets g --all-topics --to-datetime 2200-01-01T00:00:00Z", "jobs 0 2 5"),
    ("group reset-offsets g --topic t:1 --to-latest", "problem t 1 - 0"),
    ("!group reset-offsets g --all-topics --topic t --to-latest", "cannot be used with"),
    ("!group reset-offsets g --all-topics --to-latest --yes", "--execute"),
    ("!group reset-offsets g --all-topics --to-latest --dry-run --yes", "cannot be used with"),
    ("topic list --internal", "__consumer_offsets"),
    ("group list --state empty --type classic", "g Empty"),
    ("group list --state Stable -o json", "\"groups\": []"),
    ("group list --type share -o json", "\"groups\": []"),
    ("!group list --state Stabel", "invalid value"),
    ("!group list --type queue", "invalid value"),
    ("group config set g share.delivery.count.limit=3 --validate-only", "could change"),
    ("group config list g --all", "share.delivery.count.limit default no 5"),
    ("!group config list g --yes", "leave it out"),
    ("!group config set g share.delivery.count.limit=3 --yes", "leave it out"),
    ("group config unset g errors.deadletterqueue.topic.name --yes", "changed"),
    ("group redrive w --dead-letter-topic jobs --dry-run", "skipped 4 records that are no letters"),
    ("!group redrive w --dead-letter-topic jobs --to jobs", "dead-letter topic itself"),
    ("!group redrive w --max 0", "invalid value"),
    ("!group redrive w --dry-run --execute", "cannot be used with"),
    ("!group redrive w --revive --dead-letter-topic jobs", "no share group 'w'"),
    ("!group redrive w --revive --to jobs", "cannot be used with"),
    ("!group redrive w --status --execute", "cannot be used with"),
    ("!group redrive w --status --cancel", "cannot be used with"),
    ("group delete g --yes", "deleted group g"),
    ("topic delete t --yes", "deleted topic t"),
];
/// These need dead letters. `redrive.rs` and `revive.rs` show their effects, and `losses.rs` those of `--yes`.
const ELSEWHERE: &str = "group redrive --trust-topic --skip-refused --include-revived";
const GLOBAL: [&str; 6] = ["--admin", "--bootstrap", "--client-config", "--profile", "--output", "--help"];

#[test]
fn each_flag_has_an_effect_or_is_refused() {
    let cluster = Cluster::start("flags", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    run(&cluster, "seq 5 | highwater produce jobs");
    for (command, words) in STEPS {
        let finished = try_run(&cluster, &format!("highwater {}", command.trim_start_matches('!')));
        let output = (finished.stdout() + &finished.stderr()).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(finished.ok() != command.starts_with('!') && output.contains(words), "{command}: {output}");
    }
}

#[test]
fn the_steps_leave_out_no_flag() {
    let tried: Vec<&str> =
        STEPS.iter().map(|(command, _)| command.trim_start_matches('!')).chain([ELSEWHERE]).collect();
    let (mut commands, mut untried) = (vec!["group".to_string(), "topic".to_string()], BTreeSet::new());
    while let Some(command) = commands.pop() {
        let help = shell(&format!("\"$1\" {command} -h"), &[HIGHWATER]).assert_ok("help").stdout();
        let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
        let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        commands.extend(names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{command} {name}")));
        let options = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        for flag in options.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--"))) {
            let is_tried = |step: &&str| step.starts_with(&command) && step.split(' ').any(|word| word == flag);
            if !GLOBAL.contains(&flag) && !tried.iter().any(is_tried) {
                untried.insert(format!("{command} {flag}"));
            }
        }
    }
    assert_eq!(untried, BTreeSet::new());
}

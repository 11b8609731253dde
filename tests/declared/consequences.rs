//! The plan names what a change costs later, and where the files do not decide alone.

use super::site::Site;

/// Returns a description of each dry run that lacks its exit code or its phrase.
fn wrong_dry_runs(site: &Site, rows: &[(String, i32, &str)]) -> Vec<String> {
    let wrong = rows.iter().filter_map(|(text, code, phrase)| {
        site.write("a.yaml", text);
        let finished = site.shell.run("highwater apply -f a.yaml --name s --prune --dry-run 2>&1");
        let is_right = finished.output.status.code() == Some(*code) && finished.stdout().contains(phrase);
        (!is_right).then(|| format!("{text}\nwanted {code} and '{phrase}', but got:\n{}", finished.stdout()))
    });
    wrong.collect()
}

const BEFORE: &str = r#"
cluster: {configs: {log.cleaner.threads: 0}}
topics:
  - {name: table, configs: {cleanup.policy: compact, min.cleanable.dirty.ratio: 1}}
  - {name: plain, configs: {segment.ms: 900000}}
groups:
  - name: workers
    configs:
      share.auto.offset.reset: earliest
      errors.deadletterqueue.topic.name: dlq.jobs
      errors.deadletterqueue.copy.record.enable: true
  - {name: recent, configs: {share.auto.offset.reset: "by_duration:P30D"}}
schemas: [{subject: plain-value, format: avro, text: '"int"'}]
"#;

#[test]
fn a_change_that_loses_something_later_needs_consent() {
    let site = Site::start(1, "");
    site.apply(BEFORE, "--name s", 0, &[]);
    let (compaction, ratio) = ("tombstones of topic table earlier", "min.cleanable.dirty.ratio: 1");
    let rows = [
        ("log.cleaner.threads: 0", "", 1, compaction),
        (ratio, "", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, max.compaction.lag.ms: 1000", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, segment.ms: 1000", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, segment.bytes: 2000000", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, segment.index.bytes: 24", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, segment.jitter.ms: 1000", 1, compaction),
        ("threads: 0", "threads: 0, log.cleaner.io.max.bytes.per.second: 1e12", 1, compaction),
        ("threads: 0", "threads: 0, log.cleaner.backoff.ms: 1", 1, compaction),
        (ratio, "min.cleanable.dirty.ratio: 1, min.compaction.lag.ms: 1000", 0, "1 to change"),
        ("segment.ms: 900000", "segment.ms: 1000", 0, "1 to change"),
        ("segment.ms: 900000", "unclean.leader.election.enable: true", 1, "an election in topic plain"),
        ("threads: 0", "threads: 0, highwater.durability: page-cache", 1, "of topics plain and table"),
        ("share.auto.offset.reset: earliest", "", 1, "may skip"),
        ("P30D", "PT1H", 1, "may skip"),
        ("P30D", "P31D", 0, "1 to change"),
        ("errors.deadletterqueue.topic.name: dlq.jobs", "", 1, "get no letter"),
        ("errors.deadletterqueue.copy.record.enable: true", "", 1, "no copy"),
        ("schemas:", "# schemas:", 1, "can no longer write"),
    ];
    let wrong = wrong_dry_runs(&site, &rows.map(|(old, new, code, phrase)| (BEFORE.replace(old, new), code, phrase)));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_cleaner_wakes_when_its_backoff_becomes_shorter() {
    let site = Site::start(1, "--set log.cleaner.backoff.ms=999999999");
    site.apply("topics: [{name: a, configs: {cleanup.policy: compact, max.compaction.lag.ms: 1}}]", "", 0, &[]);
    site.shell.ok("seq -f same:%g 10 | highwater produce a --key-separator :");
    site.apply("cluster: {configs: {log.cleaner.backoff.ms: 50}}", "--yes", 0, &[]);
    site.shell.soon("highwater consume a --from-beginning --until-end | wc -l | grep -x 1");
}

#[test]
fn a_minimum_of_replicas_that_would_stop_writes_waits_for_them() {
    let site = Site::start(3, "");
    let with = |count: u8| format!("topics: [{{name: a, configs: {{min.insync.replicas: {count}}}}}]");
    site.apply(&with(2), "", 0, &[]);
    site.cluster.stop(3);
    site.shell.soon("highwater cluster status -o json | grep '\"under_replicated\": [1-9]'");
    site.apply(&with(3), "--yes", 4, &["would stop the writes to topic a", "nothing was changed"]);
    site.cluster.start_node(3);
    site.shell.soon("highwater apply -f a.yaml");
}

#[test]
fn notes_tell_where_the_cluster_differs_from_files_that_it_matches() {
    let site = Site::start(1, "--set log.cleanup.policy=compact");
    let record = |fields: &str| format!(r#"'{{"type": "record", "name": "R", "fields": [{fields}]}}'"#);
    let file = |partitions: u8, schema: &str| {
        format!(
            "cluster: {{configs: {{log.retention.ms: -1}}}}
topics: [{{name: jobs, partitions: {partitions}}}, {{name: later, configs: {{highwater.schedule.target: jobs}}}}]
schemas: [{{subject: s, text: {schema}}}]"
        )
    };
    assert!(!site.apply(&file(1, &record("")), "", 0, &[]).contains("note"));
    site.apply(&file(2, &record(r#"{"name": "a", "type": "int", "default": 1}"#)), "", 0, &[]);
    site.shell.ok("highwater broker config set 1 log.retention.ms=86400000");
    let (of_broker, of_schedule) = ("log.retention.ms is set on broker 1", "the schedule of topic later");
    let reverted = file(2, &record(""));
    site.apply(&reverted, "--diff", 0, &[of_broker, of_schedule, "the latest version of subject s"]);
    site.exits("highwater export", 0, &[of_broker, of_schedule, "log.cleanup.policy=compact"]);
}

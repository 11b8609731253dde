//! Kafka's own DumpLogSegments reads the files of our logs, and `highwater log dump` prints the same about them.

use crate::support::programs;
use crate::support::{Finished, HIGHWATER, run};
use highwater::config::broker::BrokerConfigs;
use highwater::ids::*;
use highwater::log::config::LogConfig;
use highwater::log::disk::folder::LogFolder;
use highwater::log::partition::log::PartitionLog;
use highwater::metadata::image::config_layers::ConfigLayers;
use highwater::metadata::image::configs::Configs;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use highwater::records::validate::ValidBatches;
use highwater::replica::config::log_config;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

fn flush(log: &mut PartitionLog) {
    while let Some(task) = log.begin_flush() {
        let result = task.sync();
        log.end_flush(&task, &result);
        result.expect("synced");
    }
}

/// Writes small segments with batches of every codec, in two epochs, with tombstones, and compacts all but the last.
fn write_a_compacted_log(data: &Path) -> PathBuf {
    let topic = ConfigLayers::new(&Configs::default(), &BrokerConfigs::default(), BrokerId(1)).topic_config("t");
    let config = LogConfig { segment_bytes: 2_000, index_interval_bytes: 200, compact: true, ..log_config(&topic) };
    let folder = LogFolder::open(data, false).expect("a folder");
    let mut log = folder.log(TopicPartition::new(TopicId::default(), 0), "t", config).expect("a log");
    let now_ms = 1_700_000_000_000;
    for n in 0..60i64 {
        let codec = Compression::ALL[usize::try_from(n % 5).expect("small")];
        let mut builder =
            BatchBuilder::new().compression(codec).producer(ProducerId(7), ProducerEpoch(1), 4 * n as i32);
        for i in 0..4i64 {
            let (key, value) = (format!("key-{}", (n * i) % 23), format!("value-{n}-{i}-{}", "x".repeat(60)));
            let value = (n % 7 != 3).then_some(value);
            let headers: &[(&str, Option<&[u8]>)] = &[("a", Some(b"1")), ("a", None)];
            builder.append(now_ms + n * 10 + i, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), headers);
        }
        let batch = ValidBatches::from_client(builder.build().expect("a batch")).expect("it is valid");
        log.append_as_leader(&batch, LeaderEpoch(i32::from(n > 20)), now_ms).expect("appended");
    }
    flush(&mut log);
    let compactable = log.compactable(log.log_end()).expect("closed segments");
    let mut pace = |_| true;
    let begun = compactable.begin_pass(now_ms, 1 << 20, log.log_end(), &mut pace);
    let mut pass = begun.expect("read").expect("it is dirty");
    let mut swaps = 0;
    while let Some(rewritten) = pass.rewrite_next(&mut pace).expect("rewritten") {
        swaps += u32::from(log.swap_compacted(rewritten).expect("swapped"));
    }
    assert!(swaps > 0, "segments were compacted");
    log.close().expect("closed");
    log.folder().to_path_buf()
}

type Fields = BTreeMap<String, String>;

/// Parses lines of "name: value" pairs: the batches, and the records, whose lines begin with a bar.
fn parse(output: &str) -> (Vec<Fields>, Vec<Fields>) {
    let (mut batches, mut records) = (Vec::new(), Vec::new());
    for line in output.lines() {
        let (into, line) = match line.strip_prefix("| ") {
            Some(record) => (&mut records, record),
            None if line.starts_with("baseOffset: ") => (&mut batches, line),
            None => continue,
        };
        let words: Vec<&str> = line.split(' ').collect();
        let pairs = words.as_chunks().0.iter();
        let pairs = pairs.map(|[name, value]| (name.trim_end_matches(':').to_string(), value.to_string()));
        into.push(pairs.collect());
    }
    (batches, records)
}

fn with_extension(folder: &Path, extension: &str) -> Vec<String> {
    let entries = std::fs::read_dir(folder).expect("readable");
    let paths = entries
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension() == Some(extension.as_ref()));
    let mut names: Vec<String> = paths.map(|path| path.to_str().expect("utf-8").to_string()).collect();
    names.sort();
    names
}

#[test]
fn kafkas_dump_command_reads_our_logs_and_says_the_same() {
    if programs::java("GroupMember").is_none() {
        return;
    }
    let data = tempfile::tempdir().expect("a folder");
    let folder = write_a_compacted_log(data.path());
    let dump = |files: &[String]| {
        let mut java = programs::java("org.apache.kafka.tools.DumpLogSegments").expect("the Java programs are built");
        java.args(["--deep-iteration", "--print-data-log", "--files", &files.join(",")]);
        Finished { command: "DumpLogSegments".to_string(), output: java.output().expect("java starts") }
    };
    let logs = with_extension(&folder, "log");
    assert!(logs.len() > 1);
    let theirs = dump(&logs);
    let (their_batches, their_records) = parse(&theirs.assert_ok("DumpLogSegments").stdout());
    // It names every gap in the offsets, and also the start of each file but the first.
    let is_gap = |line: &&str| line.starts_with("Non-consecutive offsets in") || line.contains(" is followed by ");
    let complaints: Vec<String> = theirs.stderr().lines().filter(|line| !is_gap(line)).map(String::from).collect();
    assert!(complaints.is_empty(), "{complaints:?}");
    assert!(!theirs.stdout().contains("invalid bytes"), "{}", theirs.stdout());
    assert!(their_batches.iter().all(|batch| batch["isvalid"] == "true"), "{}", theirs.stdout());
    let codecs: std::collections::BTreeSet<_> = their_batches.iter().map(|batch| &batch["compresscodec"]).collect();
    assert_eq!(codecs.len(), 5);
    assert!(their_records.len() < 240 && their_records.len() >= 23, "{} records are left", their_records.len());

    let ours = run(HIGHWATER, &["log", "dump", "--records", folder.to_str().expect("utf-8")]);
    let (batches, records) = parse(&ours.assert_ok("log dump").stdout());
    assert_eq!((batches.len(), records.len()), (their_batches.len(), their_records.len()));
    for (ours, theirs) in batches.iter().zip(&their_batches).chain(records.iter().zip(&their_records)) {
        for (name, value) in ours.iter().filter(|(name, _)| *name != "headers") {
            let same =
                theirs.get(name).is_some_and(|other| other == value || *other == format!("OptionalLong[{value}]"));
            assert!(same, "{name}: {value} is not in {theirs:?}");
        }
    }

    // Kafka compares each index with its segment, and names the rows that do not fit.
    let indexes = dump(&[with_extension(&folder, "index"), with_extension(&folder, "timeindex")].concat());
    indexes.assert_ok("indexes");
    assert!(indexes.stderr().is_empty() && indexes.stdout().contains("position: "), "{}", indexes.stderr());
    run(HIGHWATER, &["log", "verify", folder.to_str().expect("utf-8")]).assert_ok("log verify");
}

/// Runs `highwater log` with these arguments. Returns the exit code, the output and the error output.
fn log(arguments: &[&str]) -> (Option<i32>, String, String) {
    let finished = run(HIGHWATER, &[&["log"], arguments].concat());
    (finished.output.status.code(), finished.stdout(), finished.stderr())
}

#[test]
fn log_commands_tell_good_files_from_damaged_and_strange_ones() {
    let data = tempfile::tempdir().expect("a folder");
    let folder = write_a_compacted_log(data.path());
    let folder_name = folder.to_str().expect("utf-8");
    let logs = with_extension(&folder, "log");

    let (code, output, _) = log(&["dump", folder_name, "--records", "--offset", "100", "--max", "3", "-o", "json"]);
    let lines: Vec<serde_json::Value> = output.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let records: Vec<_> = lines.iter().flat_map(|batch| batch["records"].as_array().expect("records")).collect();
    assert_eq!((code, records.len()), (Some(0), 3), "{output}");
    assert!(records.iter().all(|record| record["offset"].as_i64() >= Some(100)), "{output}");
    assert_eq!(records[0]["headers"], serde_json::json!([{ "key": "a", "value": "1" }, { "key": "a", "value": null }]));

    // A reader that has seen enough closes the pipe.
    let script = format!("set -o pipefail; {HIGHWATER} log dump {folder_name} --records | head -n 1");
    assert_eq!(run("bash", &["-c", &script]).assert_ok("a closed pipe").stdout().lines().count(), 1);

    let bytes = std::fs::read(&logs[0]).expect("readable");
    let mut damaged = bytes.clone();
    damaged[bytes.len() / 2] ^= 1;
    std::fs::write(&logs[0], &damaged).expect("written");
    let (code, output, errors) = log(&["verify", folder_name]);
    assert_eq!(code, Some(1), "{output}");
    let after = output.lines().skip_while(|line| !line.starts_with("WRONG  ")).collect::<Vec<_>>();
    assert!(after[0].contains(&logs[0]) && after[1].contains("position ") && after[2].contains("to do: "), "{output}");
    assert!(errors.contains("1 of ") && errors.contains("not good"), "{errors}");
    std::fs::write(&logs[0], &bytes).expect("written");

    let write = |name: &str, bytes: &[u8]| {
        let path = data.path().join(name);
        std::fs::write(&path, bytes).expect("written");
        path.to_str().expect("utf-8").to_string()
    };
    let text = "12:00:01 the server has started and does its work\n".repeat(50);
    // The first record batch of Kafka 0.10 has the magic 1 at the same place.
    let old = [&[0; 8][..], &[0, 0, 0, 40], &[7; 4], &[1], &[0; 60]].concat();
    let strange = [
        (write("server.log", text.as_bytes()), "no record batch"),
        (write("00000000000000000000.log", &old), "magic 1 is not supported"),
        (write("notes.txt", b"x"), "no name of a log's file"),
        (write("partition.metadata", b"version: 0\n"), "Apache Kafka"),
        (write("checkpoint", b"0\n1\n"), "damaged"),
        (data.path().join("missing.log").to_str().expect("utf-8").to_string(), "No such file"),
        (data.path().join("empty").to_str().expect("utf-8").to_string(), "holds no log"),
        ("/dev/null".to_string(), "neither a file nor a folder"),
    ];
    std::fs::create_dir(data.path().join("empty")).expect("made");
    for (path, reason) in &strange {
        let (code, output, errors) = log(&["dump", path]);
        assert!(code == Some(1) && errors.contains(reason), "dump {path}: {code:?} {output}{errors}");
        let (code, output, errors) = log(&["verify", path]);
        assert!(code == Some(1), "verify {path}: {output}{errors}");
    }
    let empty = write("copy.log", b"");
    assert_eq!((log(&["dump", &empty]).0, log(&["verify", &empty]).0), (Some(0), Some(0)), "an empty segment is good");
    assert_eq!(log(&["dump"]).0, Some(2), "wrong usage");
}

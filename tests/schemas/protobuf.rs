//! Protobuf with the real `protoc` and Python's serializer, and editions during an upgrade.

use super::shell::Shell;
use crate::released::rollback::LAST_RELEASE;
use crate::support::{Cluster, LONG_SESSION_MS, have, programs};

/// `protoc` made this of a file that defines an option and uses it, and that has a group in an `extend`.
const DESCRIPTOR: &str = "\
    CgdhLnByb3RvGiBnb29nbGUvcHJvdG9idWYvZGVzY3JpcHRvci5wcm90byIdCgFBEhIKAWEYASABKAVCBMC4AgFSAWEqBAgJEAoi\
    AwoBRzo0CgVsZWFzdBIdLmdvb2dsZS5wcm90b2J1Zi5GaWVsZE9wdGlvbnMYiCcgASgFUgVsZWFzdDoUCgFnEgIuQRgJIAEoCjICLkdSAWc=";

#[test]
fn compiled_files_find_their_texts_and_their_records_are_read_without_a_guess() {
    let Some(mut program) = programs::in_environment("schemas", "compiled.py") else { return };
    let cluster = Cluster::start("schemas-protobuf", 1, &[]);
    let full = "highwater.value.schema.validation=full";
    for topic in ["parcels", "plain", "normalized", "latest"] {
        cluster.create_topic(topic, 1, 1, &[full]);
    }
    let by_name = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy";
    cluster.create_topic("named", 1, 1, &[full, by_name]);
    let url = format!("http://127.0.0.1:{}", cluster.kafka_port(1) + 4);
    let output = program.args([cluster.bootstrap(), url]).env("NO_PROXY", "*").output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let read = |topic: &str| format!("highwater consume {topic} --from-beginning --until-end");
    let decode = |topic: &str| read(topic) + " --decode";
    let either = |number| {
        let readings = format!(
            r#""bank.Account.Withdrawal":{{"withdrawn":{number}}},"bank.Account.Deposit":{{"deposited":{number}}}"#
        );
        format!(r#"{{"@ambiguous":{{{readings}}}}}"#)
    };
    let parcels = read("parcels");
    Shell::new(&cluster, None).play(&[
        (&decode("plain"), r#"{"deposited":5} {"withdrawn":6} {"text":"a"}"#),
        (&decode("normalized"), &format!(r#"{} {{"withdrawn":6}} {{"text":"a"}}"#, either(5))),
        (&decode("latest"), r#"{"tags":{"a":"b"}}"#),
        (&decode("parcels"), r#"{"id":0,"implicit":0,"explicit":0,"packed":[1],"expanded":[2],"inner":{"id":3,"#),
        // Our bytes equal Python's.
        (
            &format!(
                "{} | highwater produce parcels --subject parcels-value
                 {parcels} -o json | grep -o '\"value[a-z_]*\": *\"[^\"]*\"' | uniq -c",
                decode("parcels")
            ),
            "2 \"value",
        ),
    ]);
}

#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn descriptors_keep_their_ids_in_an_upgrade_and_editions_wait_for_its_end() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    // The cluster lies in the shell's directory, so it is dropped first.
    let shell;
    let mut cluster = Cluster::reserve("schemas-editions", 1);
    shell = Shell::new(&cluster, None);
    cluster.dir = shell.dir.path().join("highwater-dev");
    shell.write("compiled.proto", DESCRIPTOR);
    shell.write("edition.proto", "edition = '2023'; message A { int32 a = 1; }");
    let start =
        format!("dev --detach --nodes 1 --port {} --set broker.session.timeout.ms={LONG_SESSION_MS}", cluster.port);
    let (plain, normalized) = ("schema register a compiled.proto", "schema register b compiled.proto --normalize");
    shell.play(&[
        (&format!("{LAST_RELEASE} {start}; {LAST_RELEASE} {plain}"), "with id 1"),
        (&format!("{LAST_RELEASE} {normalized}; {LAST_RELEASE} dev stop"), "with id 1"),
        (&format!("highwater dev --detach; highwater {plain}"), "has this schema already, as version 1"),
        ("highwater schema register c compiled.proto", "with id 1"),
        ("!highwater schema register e edition.proto", "upgrade finalize"),
        ("highwater cluster upgrade finalize; highwater schema register e edition.proto", "with id 2"),
        (&format!("highwater {plain}"), "has this schema already, as version 1"),
        (&format!("highwater {normalized}"), "has this schema already, as version 1"),
        ("highwater schema register d compiled.proto; highwater schema show d --raw", "(least) = 1"),
    ]);
}

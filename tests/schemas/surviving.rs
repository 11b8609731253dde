//! Restores and recoveries keep the schemas, and never give out an id that a client may have cached.

use super::shell::Shell;
use crate::support::{Cluster, have};

/// Returns a command that registers a schema, and fails unless its id has jumped.
fn registers_far_above(file: &str) -> String {
    format!(r#"id=$(post new {file} | grep -oP '"id":\K[0-9]+'); test "$id" -gt 100000"#)
}

#[test]
fn a_restored_cluster_reads_its_records_and_skips_the_ids_that_the_checkpoint_missed() {
    if !have("curl", &["--version"]) {
        return;
    }
    let bucket = tempfile::tempdir().unwrap();
    let sets =
        [&format!("highwater.tier.url={}", bucket.path().display()), "highwater.tier.checkpoint.interval.ms=3600000"];
    let lost = Cluster::start("schemas-lost", 1, &sets);
    let remove_objects =
        format!("highwater tier sync; find {} -path '*/schemas/*' -type f -delete", bucket.path().display());
    Shell::new(&lost, None).play(&[
        ("~highwater topic create orders --config remote.storage.enable=true --config highwater.value.schema.validation=full", "created"),
        ("post orders-value order.avsc; post gone long.avsc; rest DELETE /subjects/gone; rest DELETE '/subjects/gone?permanent=true'", "[1]"),
        (r#"highwater schema config set compatibility=FULL; echo '{"id": 1, "customer": {"age": 2}}' | highwater produce orders -s orders-value"#, "1 record"),
        (&remove_objects, ""),
        ("!highwater tier verify", "its schemas are missing"),
        ("highwater tier sync", "wrote checkpoint"),
        ("post missed string.avsc", r#""id":3"#),
    ]);
    lost.kill(1);
    let restored = Cluster::start("schemas-restored", 1, &sets);
    Shell::new(&restored, None).play(&[
        ("~highwater cluster restore --dry-run", "schemas 1 version"),
        ("~highwater tier status", "highwater cluster restore"),
        ("!post early long.avsc", "Run `highwater cluster restore` first"),
        ("highwater cluster restore --yes -o json", r#""schema_versions": 1"#),
        ("highwater consume orders -b -e --decode", r#"{"id":1,"customer":{"age":2}}"#),
        ("rest GET /config", "FULL"),
        ("!echo text | highwater produce orders", "it names no schema"),
        (&registers_far_above("noted.avsc"), ""),
        ("highwater tier sync", "wrote checkpoint"),
        ("rest DELETE /subjects/orders-value; rest DELETE '/subjects/orders-value?permanent=true'", ""),
        ("highwater cluster restore --topic orders --as copy --dry-run", "lacks the topic's schemas with the ids 1"),
    ]);
}

#[test]
fn a_recovered_cluster_has_its_schemas_and_skips_the_ids_that_the_survivor_missed() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::start("schemas-recovery", 3, &[]);
    let shell = Shell::new(&cluster, None);
    shell.play(&[("post a order.avsc", r#""id":1"#)]);
    cluster.stop(1);
    shell.play(&[(&format!("~use {}; post missed long.avsc", cluster.kafka_port(2)), r#""id":2"#)]);
    (2..=3).for_each(|node| cluster.kill(node));
    cluster.start_node(1);
    shell.play(&[
        (
            r#"~highwater cluster recover --lost 2,3 -o json | sed -n 's/.*"token": "\(.*\)".*/\1/p' | grep . > token"#,
            "",
        ),
        ("highwater cluster recover --lost 2,3 --execute $(cat token)", "The cluster was recovered"),
        ("~rest GET /schemas/ids/1", "Order"),
        (&format!("~{}", registers_far_above("string.avsc")), ""),
    ]);
}

#[test]
fn two_returns_to_one_copy_of_the_directories_give_out_different_ids() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::start("schemas-copy", 1, &[]);
    let (shell, data) = (Shell::new(&cluster, None), cluster.node_dir(1).join("data"));
    shell.play(&[("post a order.avsc", r#""id":1"#)]);
    for name in ["long", "string"] {
        cluster.stop(1);
        shell.play(&[(&format!("D={}; [ -d copy ] || cp -a $D copy; rm -r $D; cp -a copy $D", data.display()), "")]);
        cluster.start_node(1);
        shell.play(&[
            ("~highwater schema skip-ids", "new schemas get ids from"),
            (&(registers_far_above(&format!("{name}.avsc")) + "; echo $id >> ids"), ""),
        ]);
    }
    shell.play(&[("sort -u ids | wc -l", "2")]);
}

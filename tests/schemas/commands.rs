//! `highwater schema`, `produce --subject` and `consume --decode`, and topics that refuse records.

use super::shell::{ORDER, Shell};
use crate::support::{Cluster, have};

#[test]
fn a_person_registers_compares_configures_and_deletes_schemas() {
    let cluster = Cluster::start("schemas-commands", 1, &[]);
    let shell = Shell::new(&cluster, None);
    shell.write("ORDER.AVSC", Vec::from_iter(format!("\u{feff}{ORDER}\r\n").encode_utf16().flat_map(u16::to_le_bytes)));
    shell.write("owner.json", r#"{"properties": {"owner": "shop"}}"#);
    shell.write(
        "rules.json",
        r#"{"domainRules": [{"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"}]}"#,
    );
    shell.play(&[
        ("highwater schema check orders-value order.avsc", "has no version to compare"),
        ("highwater schema register orders-value order.avsc", "registered version 1 of orders-value, with id 1"),
        ("highwater schema register orders-value ORDER.AVSC", "has this schema already, as version 1"),
        ("!highwater schema check orders-value broken.avsc", "Order.customer.age: int became string"),
        ("!highwater schema register orders-value broken.avsc", "Order.id: long became boolean"),
        ("highwater schema check orders-value - --normalize < noted.avsc", "is compatible with orders-value (BACKWARD)"),
        ("highwater schema register orders-value noted.avsc -o json", r#""new": true"#),
        ("highwater schema diff orders-value", "Version 2 reads the records of version 1."),
        ("highwater schema diff orders-value 1 2 | grep '^+'", "note"),
        ("highwater schema show orders-value --version 1 --raw", ORDER),
        ("highwater schema show --id 2", "subject orders-value version 2 all versions 1, 2"),
        ("!highwater schema show --id 99", "Schema 99 not found"),
        ("!echo '{\"type\": \"string\"}' | highwater schema register s -", "give --format"),
        ("echo '{\"type\": \"string\"}' | highwater schema register s - --format JSON --metadata owner.json --rules rules.json", "id 3"),
        ("highwater schema show s", r#"metadata {"properties":{"owner":"shop"}}"#),
        ("!highwater topic create t; echo '\"a\"' | highwater produce t --subject s", "only a serializer runs those"),
        ("highwater schema register money money.proto; highwater schema register bill bill.proto --reference money.proto=money", "id 5"),
        ("highwater schema check bill bill.proto --reference money.proto=money:1 --format protobuf", "already"),
        ("!highwater schema delete money", "is referenced by version 1 of 'bill'"),
        ("highwater schema config set --subject orders-value compatibility=none normalize=TRUE", "compatibility NONE set here"),
        ("highwater schema check orders-value broken.avsc", "nothing was compared"),
        ("highwater schema config unset --subject orders-value compatibility", "compatibility BACKWARD inherited"),
        ("!highwater schema config set compatible=FULL", "there is no setting"),
        ("highwater schema config set --context eu mode=READONLY; highwater schema config list --subject :.eu:a", "mode READONLY inherited"),
        ("!highwater schema register :.eu:a order.avsc", "read-only"),
        ("!highwater schema config set --subject s mode=IMPORT", "force"),
        ("highwater schema config set --subject s mode=IMPORT --force", "mode IMPORT set here"),
        ("highwater schema list ORD", "orders-value AVRO 2 2 2 BACKWARD READWRITE"),
        ("highwater schema delete orders-value --version 2", "deleted version 2 of orders-value"),
        ("highwater schema delete orders-value; highwater schema list ord --deleted", "orders-value AVRO 0"),
        ("!highwater schema delete orders-value --permanent", "confirm with --yes"),
        ("highwater schema delete orders-value --permanent --yes", "removed versions 1 and 2"),
    ]);
}

#[test]
fn records_are_written_and_read_as_json_and_a_topic_refuses_those_that_do_not_fit() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::start("schemas-records", 3, &[]);
    cluster.create_topic(
        "orders",
        3,
        3,
        &["confluent.value.schema.validation=true", "highwater.key.schema.validation=full"],
    );
    ["bills", "clicks", "copy"].iter().for_each(|topic| cluster.create_topic(topic, 1, 1, &[]));
    let by_name = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy";
    cluster.create_topic("named", 1, 1, &["highwater.value.schema.validation=full", by_name]);
    let shell = Shell::new(&cluster, None);
    let order = r#"{"id":9007199254740993,"customer":{"age":40}}"#;
    shell.write("order.line", format!("{order}\r\n\r\n"));
    shell.play(&[
        ("post orders-value order.avsc; post orders-key string.avsc; post other long.avsc", r#""id":3"#),
        ("!echo text | highwater produce orders", "it names no schema"),
        ("!echo 1 | highwater produce orders --subject other", "schema 3 is no version of the subject 'orders-value'"),
        (r#"!echo '{"id": 1, "customer": {"age": "old"}}' | highwater produce orders --subject orders-value"#, "Order.customer.age"),
        ("!highwater produce orders --key-subject orders-key", "needs --key-separator"),
        (r#"echo "\"k\"=$(cat order.line)" | highwater produce orders -k = --subject orders-value --key-subject orders-key"#, "1 record written"),
        ("highwater consume orders -b -e --decode -k =", &format!(r#""k"={order}"#)),
        ("highwater consume orders --last 1 -e --decode -o json", &format!(r#""value":{order},"value_schema_id":1"#)),
        ("!highwater consume orders -b -e -d -o json | highwater produce copy --json", "is decoded; give --key-subject"),
        ("highwater consume orders -b -e -d -o json | highwater produce copy --json -s orders-value --key-subject orders-key", "1 record"),
        ("highwater consume copy -b -e -d --group g", order),
        // Only the level `full` reads behind the id.
        (r#"echo '{"value_hex": "000000000102"}' | highwater produce orders --json"#, "1 record written"),
        ("highwater consume orders -b -e --decode > /dev/null", "does not fit schema 1: Order.customer.age: the data ends too early"),
        ("highwater topic config set orders highwater.value.schema.validation=full", "full"),
        (r#"~!echo '{"value_hex": "000000000102"}' | highwater produce orders --json"#, "Order.customer.age: the data ends too early"),
        (r#"echo '{"value": null}' | highwater produce orders --json"#, "1 record written"),
        (r#"echo '{"value_hex": "0202", "headers": [{"key": "__value_schema_id", "value_hex": "0000000001"}]}' | highwater produce orders --json"#, "1 record"),
        ("highwater consume orders -b -e --decode", r#"{"id":1,"customer":{"age":1}}"#),
        ("!highwater produce named --subject orders-value < order.line", "no version of the subject 'shop.Order'"),
        ("post shop.Order order.avsc; highwater produce named --subject orders-value < order.line", "1 record written"),
        ("highwater schema register money money.proto; highwater schema register bills-value bill.proto -r money.proto=money", "id 5"),
        (r#"echo '{"sum": {"cents": 5}}' | highwater produce bills --subject bills-value --message Bill; highwater consume bills -b -e -d"#, r#"{"sum":{"cents":"#),
        (r#"!highwater schema register clicks-value click.json; echo '{"x": -1}' | highwater produce clicks -s clicks-value"#, "x"),
        (r#"echo '{"x": 1}' | highwater produce clicks -s clicks-value; echo plain | highwater produce clicks; highwater consume clicks -b -e -d"#, r#"{"x":1} plain"#),
        ("curl -sS $HIGHWATER_ADMIN/metrics", "highwater_schema_versions 7"),
    ]);
}

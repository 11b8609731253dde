//! Strings that are not UTF-8, and strings that are too long to be sent back.

use super::{DEADLINE, RawClient, text};
use crate::support::{Cluster, wait_for};
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::*;

fn commit(client: &mut RawClient, version: i16, metadata: &str) -> i16 {
    let row = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text(metadata)));
    let topic = OffsetCommitRequestTopic::default().with_name(text("orders")).with_partitions(vec![row]);
    let request = OffsetCommitRequest::default().with_group_id(text("gr~~n")).with_topics(vec![topic]);
    client.send(version, &request).expect("the connection stays open").topics[0].partitions[0].error_code
}

fn committed_metadata(client: &mut RawClient) -> Option<String> {
    let response = client.send(5, &OffsetFetchRequest::default().with_group_id(text("gr~~n")).with_topics(None))?;
    Some(response.topics.first()?.partitions[0].metadata.as_deref()?.to_string())
}

#[test]
fn malformed_strings_are_stored_with_replacements_and_harm_no_other_client() {
    let cluster = Cluster::start("odd-strings", 1, &["offset.metadata.max.bytes=30000"]);
    cluster.create_topic("orders", 1, 1, &[]);
    let mut client = RawClient::connect(&cluster, "b~~ro");
    wait_for("a coordinator", DEADLINE, || {
        client.send(1, &FindCoordinatorRequest::default().with_key(text("gr~~n"))).expect("a response");
        (commit(&mut client, 2, "") == 0).then_some(())
    });
    for version in [2, 8] {
        assert_eq!(commit(&mut client, version, &format!("{version}~~")), 0);
        assert_eq!(committed_metadata(&mut client), Some(format!("{version}\u{fffd}~")));
        // These 20,000 characters would take 60,000 bytes.
        assert_eq!(commit(&mut client, version, &"~".repeat(20_000)), ErrorCode::OffsetMetadataTooLarge.code());
    }
    let long_id = InitProducerIdRequest::default().with_transactional_id(Some(text(&"~".repeat(20_000))));
    let refused = client.send(1, &long_id.with_transaction_timeout_ms(1_000)).unwrap();
    assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code());

    let join = |client: &mut RawClient, version, protocol_type: &str| {
        let join = JoinGroupRequest::default()
            .with_group_id(text("joined"))
            .with_session_timeout_ms(60_000)
            .with_protocol_type(text(protocol_type))
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("r~~nge"))]);
        client.send(version, &join.with_rebalance_timeout_ms(1))
    };
    assert_eq!(join(&mut RawClient::connect(&cluster, "long"), 6, &"x".repeat(32_768)), None);
    let joined = wait_for("a member", DEADLINE, || join(&mut client, 3, "c~~").filter(|it| it.error_code == 0));
    assert!(joined.member_id.starts_with("b\u{fffd}~ro-"), "{joined:?}");
    assert_eq!(joined.protocol_name.as_deref(), Some("r\u{fffd}~nge"));

    cluster.kill_and_start_all();
    let mut client = RawClient::connect(&cluster, "other");
    assert_eq!(wait_for("the offsets", DEADLINE, || committed_metadata(&mut client)), "8\u{fffd}~");
    let listed = client.send(0, &ListGroupsRequest::default()).unwrap();
    assert!(listed.groups.iter().any(|group| group.group_id.as_str() == "gr\u{fffd}~n"), "{listed:?}");
}

#[test]
fn a_malformed_name_never_becomes_a_principal() {
    let sets =
        ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];
    let cluster = Cluster::start("odd-principals", 1, &sets);
    let mut client = RawClient::connect(&cluster, "admin");
    let user = |name| {
        let user = ScramCredentialUpsertion::default().with_name(text(name)).with_mechanism(1).with_iterations(4_096);
        user.with_salt(vec![1; 16].into()).with_salted_password(vec![2; 32].into())
    };
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user("müller"), user("m~~ller")]);
    let codes = Vec::from_iter(client.send(0, &request).unwrap().results.iter().map(|row| row.error_code));
    assert_eq!(codes, [0, ErrorCode::UnacceptableCredential.code()]);

    let acl = |principal| {
        let group = AclCreation::default().with_resource_type(3).with_resource_name(text("gr~~n"));
        group
            .with_resource_pattern_type(3)
            .with_principal(text(principal))
            .with_host(text("*"))
            .with_operation(3)
            .with_permission_type(3)
    };
    let request = CreateAclsRequest::default().with_creations(vec![acl("User:müller"), acl("User:m~~ller")]);
    let codes = Vec::from_iter(client.send(2, &request).unwrap().results.iter().map(|row| row.error_code));
    assert_eq!(codes, [0, ErrorCode::InvalidRequest.code()]);
}

#[test]
fn a_long_text_from_the_admin_port_breaks_no_response() {
    let cluster = Cluster::start("long-texts", 1, &[]);
    let replicas = Vec::from_iter((0..6_000).map(|partition| format!("{partition}:1"))).join(",");
    let key = "leader.replication.throttled.replicas";
    cluster.create_topic("orders", 1, 1, &[&format!("{key}={replicas}"), "retention.ms=7"]);
    let resource = describe_configs_request::DescribeConfigsResource::default().with_resource_type(2);
    let resource = resource.with_resource_name(text("orders")).with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true);
    for version in [1, 4] {
        let response = RawClient::connect(&cluster, "tool").send(version, &request).expect("the connection stays open");
        let row = |name: &str| response.results[0].configs.iter().find(|row| row.name.as_str() == name).unwrap();
        assert_eq!((&row(key).value, &row(key).synonyms[0].value), (&None, &None));
        assert_eq!(row("retention.ms").value.as_deref(), Some("7"));
    }

    let told = cluster.cli(1, &["group", "describe", &"ü".repeat(10_000)]).stderr();
    assert!(told.contains("üü…üü") && !told.contains("connection broke"), "{told}");
}

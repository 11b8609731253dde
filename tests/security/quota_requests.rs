//! DescribeClientQuotas and AlterClientQuotas, and helpers with which other tests set quotas.

use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

pub const PRODUCER_RATE: &str = "producer_byte_rate";

/// Splits an entity such as `user=alice client-id`. A type without a name means the default.
fn parts(entity: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    entity.split_whitespace().map(|part| part.split_once('=').map_or((part, None), |(kind, name)| (kind, Some(name))))
}

fn alteration(entity: &str, key: &str, value: Option<f64>) -> AlterClientQuotasRequest {
    let entity = parts(entity)
        .map(|(kind, name)| EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text)));
    let op = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(vec![op]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

/// Returns the sorted values of `key` for the entities that match. The name `*` matches every name.
fn values(admin: &mut Connection, filter: &str, strict: bool, key: &str) -> Vec<f64> {
    let components = parts(filter).map(|(kind, name)| {
        let component = ComponentData::default().with_entity_type(text(kind)).with_match(None);
        match name {
            None => component.with_match_type(1),
            Some("*") => component.with_match_type(2),
            Some(name) => component.with_match(Some(text(name))),
        }
    });
    let request = DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(strict);
    let all = admin.call(1, &request).entries.expect("a valid filter").into_iter().flat_map(|entry| entry.values);
    let mut values: Vec<f64> = all.filter(|value| value.key.as_str() == key).map(|value| value.value).collect();
    values.sort_by(f64::total_cmp);
    values
}

/// Sets or removes a quota, and waits until this broker knows it.
pub fn set_quota(admin: &mut Connection, entity: &str, key: &str, value: Option<f64>) {
    let answer = admin.call(1, &alteration(entity, key, value));
    assert_eq!(answer.entries[0].error_code, 0, "{answer:?}");
    wait_for("the broker lists the quota", DEADLINE, || {
        (values(admin, entity, true, key).pop() == value).then_some(())
    });
}

#[test]
fn quotas_are_checked_filtered_and_kept_over_a_restart() {
    let mut nodes = Nodes::new("quota-requests", 1);
    let mut admin = nodes.start().connect(1, "plain");
    for (entity, value) in [("user=a", 1.0), ("user", 2.0), ("user=a client-id=x", 3.0), ("client-id=x", 4.0)] {
        set_quota(&mut admin, entity, PRODUCER_RATE, Some(value));
    }
    set_quota(&mut admin, "ip=0:0:0:0:0:0:0:1", "connection_creation_rate", Some(5.0));
    let entities =
        ["", "group=g", "user=", "user=a user=b", "user=a ip", "ip"].map(|entity| (entity, PRODUCER_RATE, 9.0));
    let numbers = [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY].map(|value| ("user=a", PRODUCER_RATE, value));
    let rates = ["user", "ip=no.address"].map(|entity| (entity, "connection_creation_rate", 9.0));
    for (entity, key, value) in entities.into_iter().chain(numbers).chain(rates) {
        let answer = admin.call(0, &alteration(entity, key, Some(value)));
        assert_eq!(answer.entries[0].error_code, ErrorCode::InvalidRequest.code(), "{entity} {key} {value}");
    }
    let trial = alteration("user=a", PRODUCER_RATE, Some(9.0)).with_validate_only(true);
    assert_eq!(admin.call(1, &trial).entries[0].error_code, 0);

    nodes.restart(1);
    let mut admin = nodes.connect(1, "plain");
    assert_eq!(values(&mut admin, "ip=::1", true, "connection_creation_rate"), [5.0]);
    let mut found = |filter, strict| values(&mut admin, filter, strict, PRODUCER_RATE);
    assert_eq!(found("", false), [1.0, 2.0, 3.0, 4.0]);
    assert_eq!(found("user=a", false), [1.0, 3.0]);
    assert_eq!(found("user=*", true), [1.0, 2.0]);
    assert_eq!(found("user", false), [2.0]);
}

#[test]
fn a_user_can_neither_lift_a_quota_nor_escape_it_with_another_client_id() {
    use highwater::metadata::access::acl::{Operation, ResourceType};
    let mut nodes = Nodes::new("quota-users", 1);
    nodes.listener("sasl", "SASL_SSL").tls().users(&["admin", "alice"]).acls().start();
    let mut admin = nodes.login(1, "sasl", "admin");
    admin.create_topic("t", 1);
    admin.allow("alice", ResourceType::Topic, "t", &[Operation::Write]);
    set_quota(&mut admin, "user", PRODUCER_RATE, Some(1_000.0));

    let (mut alice, denied) = (nodes.login(1, "sasl", "alice"), ErrorCode::ClusterAuthorizationFailed.code());
    assert_eq!(alice.call(1, &alteration("user", PRODUCER_RATE, None)).entries[0].error_code, denied);
    let described = alice.call(1, &DescribeClientQuotasRequest::default());
    assert_eq!((described.error_code, described.entries), (denied, None));

    let throttle_ms = |user, client_id: &str, bytes| {
        let mut client = nodes.login(1, "sasl", user);
        client.client_id = client_id.into();
        client.call(9, &produce_request("t", batch(&vec![0; bytes]))).throttle_time_ms
    };
    // 11 seconds are free. The answer comes at once, or else the fixture's deadline would pass.
    assert_eq!(throttle_ms("alice", "one", 291_000) / 1_000, 280);
    assert!(throttle_ms("alice", "two", 1) > 0, "the client ids of a user share the quota");
    assert_eq!(throttle_ms("admin", "one", 1), 0, "each user has the default quota for itself");
    set_quota(&mut admin, "user=alice client-id=two", PRODUCER_RATE, Some(1_000.0));
    assert_eq!(throttle_ms("alice", "two", 1), 0, "the more exact quota wins");
    set_quota(&mut admin, "user", PRODUCER_RATE, None);
    assert_eq!(throttle_ms("alice", "one", 1), 0);
}

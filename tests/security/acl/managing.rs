//! Creates, lists and deletes ACLs, and shows that they hold on every broker.

use super::requests::*;
use super::stage::*;
use crate::security::fixture::{Connection, DEADLINE, Nodes, text};
use crate::support::{shell, wait_for};
use highwater::cluster::confirmation::CONFIRMATION_WAIT;
use highwater::metadata::access::acl::Operation::*;
use highwater::metadata::access::acl::ResourceType::Topic;
use highwater::metadata::access::acl::{PatternType, Permission};
use kafka_protocol::ResponseError::{InvalidRequest, PolicyViolation, SecurityDisabled};
use kafka_protocol::messages::*;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

fn create(connection: &mut Connection, acls: Vec<create_acls_request::AclCreation>) -> CreateAclsResponse {
    connection.call(3, &CreateAclsRequest::default().with_creations(acls))
}

#[test]
fn each_acl_and_each_filter_gets_its_own_answer() {
    let mut nodes = Nodes::new("acl-managing", 1);
    let mut admin = nodes.start().connect(1, "plain");
    let (good, invalid) = (grant(&(Read, Topic, NAME)), InvalidRequest.code());
    let delete = |filters| DeleteAclsRequest::default().with_filters(filters);
    let off = [
        errors(&create(&mut admin, vec![good.clone()])),
        errors(&admin.call(3, &describe_acls())),
        errors(&admin.call(3, &delete(vec![all_acls()]))),
    ];
    assert_eq!(off, [[SecurityDisabled.code()]; 3]);

    nodes.acls().set("super.users", "User:ANONYMOUS").restart(1);
    let mut admin = nodes.connect(1, "plain");
    let (acls, codes): (Vec<_>, Vec<_>) = [
        (good.clone(), 0),
        (good.clone(), 0),
        (good.clone().with_operation(1), invalid),
        (good.clone().with_resource_pattern_type(2), invalid),
        (good.clone().with_principal(text("alice")), invalid),
        (good.clone().with_host(text("localhost")), invalid),
        (grant(&(Write, Topic, "ord")).with_resource_pattern_type(PatternType::Prefixed as i8), 0),
        (grant(&(Read, Topic, "other")), 0),
    ]
    .into_iter()
    .unzip();
    assert_eq!(create(&mut admin, acls).results.iter().map(|one| one.error_code).collect::<Vec<_>>(), codes);
    assert_eq!(errors(&create(&mut admin, vec![good; 10_001])), [PolicyViolation.code()]);
    assert_eq!(admin.call(1, &describe_acls()).resources.len(), 3);

    let filters = vec![
        all_acls().with_operation(0),
        all_acls().with_principal_filter(Some(text("alice"))),
        all_acls().with_resource_name_filter(Some(text(NAME))).with_pattern_type_filter(2),
    ];
    let deleted = admin.call(1, &delete(filters)).filter_results;
    let deleted: Vec<_> = deleted.iter().map(|one| (one.error_code, one.matching_acls.len())).collect();
    assert_eq!(deleted, [(invalid, 0), (0, 0), (0, 2)]);
    let left = admin.call(3, &describe_acls()).resources;
    assert_eq!((left.len(), &*left[0].resource_name, &*left[0].acls[0].principal), (1, "other", "User:alice"));
}

#[test]
fn a_new_acl_holds_on_every_broker_once_it_is_answered() {
    let mut nodes = Nodes::new("acl-everywhere", 3);
    nodes.acls().set("super.users", "User:ANONYMOUS").set("broker.session.timeout.ms", "60000").start();
    let [mut first, mut second, mut third] = [1, 2, 3].map(|node| nodes.connect(node, "plain"));
    let request = |count: usize| {
        let acl = grant(&(Read, Topic, NAME)).with_resource_name(format!("topic-{count}").into());
        CreateAclsRequest::default().with_creations(vec![acl])
    };
    let listed = |broker: &mut Connection| broker.call(3, &describe_acls()).resources.len();
    wait_for("node 1 knows all brokers", DEADLINE, || {
        (first.call(12, &metadata(&[])).brokers.len() == 3).then_some(())
    });
    for count in 1..=30 {
        assert_eq!(errors(&first.call(3, &request(count))), [0; 0]);
        assert_eq!([listed(&mut second), listed(&mut third)], [count; 2], "the ACLs of nodes 2 and 3");
    }

    // A broker that cannot confirm holds the response back for the whole wait, and the warning names it.
    let (pid, begun) = (nodes.pid(3).to_string(), Instant::now());
    shell("kill -STOP $1", &[&pid]).assert_ok("a pause");
    assert_eq!(errors(&first.call(3, &request(31))), [0; 0]);
    assert!(begun.elapsed() >= CONFIRMATION_WAIT, "the response did not wait for node 3");
    assert_eq!(listed(&mut second), 31);
    wait_for("node 1 warns of the paused broker", DEADLINE, || {
        let is_warning = |line: &str| line.contains("has not confirmed a change") && line.contains("broker=3");
        nodes.log(1).lines().any(is_warning).then_some(())
    });
    shell("kill -CONT $1", &[&pid]).assert_ok("the end of the pause");
    wait_for("node 3 catches up", DEADLINE, || (listed(&mut third) == 31).then_some(()));
}

#[test]
fn a_broker_knows_the_denials_of_its_absence_before_it_serves() {
    let mut nodes = Nodes::new("acl-absence", 3);
    nodes.acls().set("allow.everyone.if.no.acl.found", "true").start();
    let ask = metadata(&[NAME]).with_allow_auto_topic_creation(false);
    assert_eq!(errors(&nodes.connect(3, "plain").call(12, &ask)), [3]);
    nodes.stop(3);

    let everybody = grant(&(All, Topic, NAME)).with_principal(text("User:*"));
    let denial = everybody.clone().with_host(text("127.0.0.1")).with_permission_type(Permission::Deny as i8);
    wait_for("the ACLs are stored", DEADLINE, || {
        errors(&create(&mut nodes.connect(1, "plain"), vec![everybody.clone(), denial.clone()]))
            .is_empty()
            .then_some(())
    });
    nodes.spawn(3);
    // This is Metadata 0. The node binds its port for a moment at its start, so a connection may get no answer.
    let frame = [&[0, 0, 0, 22, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 6], NAME.as_bytes()].concat();
    let first = wait_for("the first answer of node 3", DEADLINE, || {
        let (mut stream, mut length) = (TcpStream::connect(nodes.address(3, "plain")).ok()?, [0; 4]);
        stream.set_read_timeout(Some(DEADLINE)).ok()?;
        stream.write_all(&frame).and_then(|()| stream.read_exact(&mut length)).ok()?;
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut answer).ok()?;
        <MetadataResponse as kafka_protocol::protocol::Decodable>::decode(&mut &answer[4..], 0).ok()
    });
    assert_eq!(errors(&first), [TOPIC_DENIED]);

    let (mut stream, mut page) = (TcpStream::connect(nodes.admin(3)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut page).unwrap();
    assert!(page.contains("\nhighwater_acl_denials_total 1\n"), "{page}");
}

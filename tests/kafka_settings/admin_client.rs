//! Kafka's admin client and tools against nodes that run from a `server.properties`.

use super::{Machine, PLAIN, assert_refused, login};
use crate::security::fixture::Connection;
use crate::support::process::Process;
use crate::support::programs;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeQuorumRequest};

fn serve(machine: &Machine, id: u16, settings: &str) -> Process {
    let (name, voter) = (format!("{id}.properties"), machine.address(1));
    let common = format!(
        "node.id={id}\nlog.dirs=logs-{id}\ncontroller.quorum.voters=1@{voter}\ncontroller.listener.names=CONTROLLER
         offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n"
    );
    machine.write(&name, &(common + settings));
    machine.serve(&name, &[("HIGHWATER_CONFIG", &name)])
}

/// Starts one node with ACLs, and writes `client.properties` for a super user. Both files are UTF-8.
fn secured_node(machine: &Machine, user: &str, password: &str) -> Process {
    let (clients, controller) = (machine.address(0), machine.address(1));
    let settings = format!(
        "listeners=CLIENTS://{clients},CONTROLLER://{controller}\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
         listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
         listener.name.clients.plain.sasl.jaas.config={PLAIN} user_{user}=\"{password}\" user_guest=guest;
         authorizer.class.name=standard\nsuper.users=User:{user}"
    );
    let client = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN
         sasl.jaas.config={PLAIN} username=\"{user}\" password=\"{password}\";"
    );
    machine.write("client.properties", &client);
    let mut node = serve(machine, 1, &settings);
    machine.wait_for_port(&mut node, 0);
    node
}

fn start_tools(machine: &Machine) -> Option<Process> {
    let mut command = programs::java("Tools")?;
    command.current_dir(machine.directory.path());
    Some(Process::start("tools", command, machine.directory.path().join("java.log")))
}

#[test]
fn errors_have_kafkas_codes_and_begin_with_kafkas_sentences() {
    let machine = Machine::new();
    let _node = secured_node(&machine, "ann", "secret");
    let Some(mut program) = programs::java("AdminErrors") else { return };
    let output = program
        .arg(machine.address(0))
        .arg(machine.directory.path().join("client.properties"))
        .output()
        .expect("Java runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let ours = String::from_utf8_lossy(&output.stdout);
    let kafkas: Vec<&str> = include_str!("admin_errors.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(ours.lines().count(), kafkas.len(), "{ours}");
    let differing: Vec<_> =
        ours.lines().zip(kafkas).filter(|(ours, kafkas)| !ours.starts_with(kafkas.trim_end_matches('…'))).collect();
    assert!(differing.is_empty(), "(Highwater, Kafka): {differing:#?}");
}

#[test]
fn a_login_with_umlauts_works_as_java_reads_it_and_as_it_was_saved() {
    let machine = Machine::new();
    let _node = secured_node(&machine, "jürgen", r"grün€\u00e4\u20ac");
    let produce = |password| machine.produce(0, &login("SASL_PLAINTEXT", "PLAIN", "jürgen", password));
    let Some(mut tools) = start_tools(&machine) else { return };
    let created = tools.ask(&format!(
        "org.apache.kafka.tools.TopicCommand --bootstrap-server {} --command-config client.properties --create --topic orders",
        machine.address(0)
    ));
    assert!(created.starts_with("0 "), "{created}");
    produce("grün€ä€").assert_ok("a login with the letters themselves");
    assert_refused(&produce("grön€ä€"), "Latin-1");
}

#[test]
fn tools_reach_the_controller_at_the_address_that_the_quorum_names() {
    let machine = Machine::new();
    let _node = secured_node(&machine, "ann", "secret");
    let Some(mut tools) = start_tools(&machine) else { return };
    let address = machine.address(0);
    let (quorum, features) = ("org.apache.kafka.tools.MetadataQuorumCommand", "org.apache.kafka.tools.FeatureCommand");
    let (configs, versions) = ("kafka.admin.ConfigCommand", "org.apache.kafka.tools.BrokerApiVersionsCommand");
    let mut failures = Vec::new();
    for (tool, target, arguments, expected) in [
        (quorum, "server", "describe --status", format!("CLIENTS://{address}").as_str()),
        (quorum, "controller", "describe --status", "LeaderId: 1"),
        (configs, "controller", "--alter --broker 1 --add-config log.retention.ms=9000", "Completed"),
        (configs, "controller", "--describe --broker 1", "log.retention.ms=9000"),
        (features, "controller", "describe", "kraft.version"),
        (features, "server", "upgrade --release-version 4.3 --dry-run", "kraft.version can be upgraded to 1"),
        (versions, "server", "", "WriteTxnMarkers(27): 1 to 2 [usable: 2]"),
    ] {
        let said =
            tools.ask(&format!("{tool} --bootstrap-{target} {address} --command-config client.properties {arguments}"));
        if !said.starts_with("0 ") || !said.contains(expected) {
            failures.push(format!("{tool} {arguments}: no '{expected}' in {said:.600}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");

    let mut guest = Connection::open(&address);
    guest.login_plain("guest", "guest").expect("a login");
    let denied = guest.call(1, &DescribeClusterRequest::default().with_endpoint_type(2));
    assert_eq!(denied.error_code, ResponseError::ClusterAuthorizationFailed.code());
}

#[test]
fn a_node_that_is_only_a_controller_is_named_without_an_address() {
    let machine = Machine::new();
    let _controller =
        serve(&machine, 1, &format!("process.roles=controller\nlisteners=CONTROLLER://{}", machine.address(1)));
    let mut broker =
        serve(&machine, 2, &format!("process.roles=broker\nlisteners=PLAINTEXT://{}", machine.address(10)));
    machine.wait_for_port(&mut broker, 10);
    let mut connection = Connection::open(&machine.address(10));
    let nodes = connection.call(2, &DescribeQuorumRequest::default()).nodes;
    assert!(nodes.iter().any(|node| node.node_id.0 == 1 && node.listeners.is_empty()), "{nodes:?}");
    let refused = connection.call(1, &DescribeClusterRequest::default().with_endpoint_type(2));
    assert_eq!(refused.error_code, ResponseError::MismatchedEndpointType.code());
    assert!(refused.error_message.unwrap_or_default().contains("--bootstrap-server"));
}

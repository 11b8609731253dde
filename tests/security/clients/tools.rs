//! Kafka's own commands manage users, ACLs, quotas and delegation tokens, and their changes take effect.

use super::program::Library;
use super::settings::Login;
use crate::security::fixture::*;
use crate::support::process::Process;
use crate::support::{programs, wait_for};
use kafka_protocol::ResponseError::TopicAuthorizationFailed;

const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const CONFIGS: &str = "kafka.admin.ConfigCommand";
const TOKENS: &str = "org.apache.kafka.tools.DelegationTokenCommand";
const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const LISTENER: &str = "sasl_ssl";
const MECHANISM: &str = "SCRAM-SHA-256";

#[test]
fn kafkas_commands_manage_users_acls_quotas_and_delegation_tokens() {
    let Some(java) = programs::java("Tools") else { return };
    let mut nodes = Nodes::new("tools", 1);
    nodes.set("delegation.token.secret.key", "the key of the delegation tokens of this test");
    nodes.listener(LISTENER, "SASL_SSL").tls().users(&["admin"]).acls().start();
    let mut admin = nodes.login(1, LISTENER, "admin");
    admin.create_topic("orders", 1);
    admin.create_topic("salaries", 1);
    let jvm = Process::start("tools", java, nodes.dir.join("tools.log"));
    let mut tools = Tools { jvm, nodes, settings: String::new() };

    tools.act_as("admin");
    create_user(&mut tools);
    change_acls(&mut tools);
    use_delegation_token(&mut tools);
    change_quotas(&mut tools);
    delete_user(&mut tools);
}

fn create_user(tools: &mut Tools) {
    for keys in ["SCRAM-SHA-256=[password=alice-secret]", "SCRAM-SHA-512=[iterations=8192,password=alice-secret]"] {
        tools.run(CONFIGS, &format!("--alter --user alice --add-config {keys}"));
    }
    let users = tools.run(CONFIGS, "--describe --entity-type users");
    assert_contains(&users, &["'admin'", "'alice'", "SCRAM-SHA-256=iterations=4096", "SCRAM-SHA-512=iterations=8192"]);
    let weak = "--alter --user bob --add-config SCRAM-SHA-256=[iterations=10,password=x]";
    tools.assert_fails(CONFIGS, weak, "terations");

    tools.act_as("alice");
    tools.assert_fails(CONFIGS, "--alter --user admin --add-config SCRAM-SHA-256=[password=x]", "ClusterAuthorization");
    tools.assert_fails(ACLS, "--add --allow-principal User:alice --cluster", "ClusterAuthorization");
    tools.act_as("admin");
}

fn change_acls(tools: &mut Tools) {
    let mut alice = tools.nodes.login(1, LISTENER, "alice");
    let mut produce =
        || alice.call(9, &produce_request("orders", batch(b"x"))).responses[0].partition_responses[0].error_code;
    assert_eq!(produce(), TopicAuthorizationFailed.code());
    tools.run(ACLS, "--add --allow-principal User:alice --producer --topic ord --resource-pattern-type prefixed");
    assert_eq!(produce(), 0);

    let denial = "--deny-principal User:alice --deny-host 127.0.0.1 --operation Write --topic orders";
    tools.run(ACLS, &format!("--add {denial}"));
    assert_eq!(produce(), TopicAuthorizationFailed.code());
    let matching = tools.run(ACLS, "--list --topic orders --resource-pattern-type match");
    assert_contains(&matching, &["name=ord, patternType=PREFIXED", "127.0.0.1, operation=WRITE, permissionType=DENY"]);

    tools.run(ACLS, &format!("--remove --force {denial}"));
    assert_eq!(produce(), 0);
    let left = tools.run(ACLS, "--list --principal User:alice");
    assert!(left.contains("ALLOW") && !left.contains("DENY"), "{left}");
}

fn use_delegation_token(tools: &mut Tools) {
    let created = tools.run(TOKENS, "--create --max-life-time-period -1 --owner-principal User:alice");
    let row: Vec<&str> = created.split(' ').skip_while(|word| *word != "MAXDATE").skip(1).collect();
    let [id, secret, "User:alice", "User:admin", ..] = row[..] else { panic!("no token of alice in: {created}") };
    let token = Login::DelegationToken { mechanism: MECHANISM, id, secret };

    tools.log_in(token);
    let topics = tools.run(TOPICS, "--list");
    assert!(topics.contains("orders") && !topics.contains("salaries"), "the token lacks alice's ACLs: {topics}");
    tools.assert_fails(TOKENS, "--create --max-life-time-period -1", "UnsupportedByAuthentication");

    tools.act_as("alice");
    assert_contains(&tools.run(TOKENS, "--describe --owner-principal User:alice"), &[id]);
    tools.run(TOKENS, &format!("--renew --renew-time-period 600000 --hmac {secret}"));
    tools.run(TOKENS, &format!("--expire --expiry-time-period -1 --hmac {secret}"));
    tools.log_in(token);
    tools.assert_fails(TOPICS, "--list", "SaslAuthentication");
    tools.act_as("admin");
}

fn change_quotas(tools: &mut Tools) {
    for (entity, quota) in [
        ("--user alice", "producer_byte_rate=1024"),
        ("--user alice --client shop", "consumer_byte_rate=2048"),
        ("--client-defaults", "request_percentage=400"),
        ("--user-defaults", "controller_mutation_rate=50"),
        ("--ip 127.0.0.1", "connection_creation_rate=500"),
    ] {
        tools.run(CONFIGS, &format!("--alter {entity} --add-config {quota}"));
        assert_contains(&tools.run(CONFIGS, &format!("--describe {entity}")), &[quota]);
    }
    let request = produce_request("orders", batch(&[0; 20_000]));
    let throttle_ms = |nodes: &Nodes| nodes.login(1, LISTENER, "alice").call(9, &request).throttle_time_ms;
    wait_for("alice is throttled", DEADLINE, || (throttle_ms(&tools.nodes) > 0).then_some(()));
    tools.run(CONFIGS, "--alter --user alice --delete-config producer_byte_rate");
    wait_for("alice is no longer throttled", DEADLINE, || (throttle_ms(&tools.nodes) == 0).then_some(()));
}

fn delete_user(tools: &mut Tools) {
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        tools.run(CONFIGS, &format!("--alter --user alice --delete-config {mechanism}"));
    }
    tools.act_as("alice");
    tools.assert_fails(TOPICS, "--list", "SaslAuthentication");
}

struct Tools {
    jvm: Process,
    nodes: Nodes,
    /// The path of the file with the present login.
    settings: String,
}

impl Tools {
    fn act_as(&mut self, user: &str) {
        self.log_in(Login::Password { mechanism: MECHANISM, user, password: &password(user) });
    }

    fn log_in(&mut self, login: Login<'_>) {
        self.settings = login.write(Library::Java, &self.nodes, LISTENER);
    }

    #[track_caller]
    fn run(&mut self, tool: &str, arguments: &str) -> String {
        let answer = self.ask(tool, arguments);
        assert!(answer.starts_with("0 "), "{tool} {arguments} failed: {answer}");
        answer
    }

    #[track_caller]
    fn assert_fails(&mut self, tool: &str, arguments: &str, reason: &str) {
        let answer = self.ask(tool, arguments);
        assert!(answer.starts_with("1 ") && answer.contains(reason), "{arguments} must fail with {reason}: {answer}");
    }

    fn ask(&mut self, tool: &str, arguments: &str) -> String {
        let (bootstrap, settings) = (self.nodes.bootstrap(LISTENER), &self.settings);
        self.jvm.ask(&format!("{tool} --bootstrap-server {bootstrap} --command-config {settings} {arguments}"))
    }
}

#[track_caller]
fn assert_contains(output: &str, texts: &[&str]) {
    for text in texts {
        assert!(output.contains(text), "{text:?} is missing in: {output}");
    }
}

//! Four client libraries log in with each mechanism, with right and with wrong credentials.
//!
//! Only alice may use the topic `orders`. So a record that arrives also proves that the login gave her principal.

use super::program::Library;
use super::settings::Login;
use crate::security::fixture::*;
use crate::support::process::Process;
use crate::support::{metrics, shell, wait_for};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater::metadata::access::acl::{Operation, ResourceType};
use kafka_protocol::messages::{CreateDelegationTokenRequest, MetadataRequest, ProduceRequest, SaslHandshakeRequest};
use std::time::{Duration, Instant};

const SCRAM: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
/// The libraries' words for a failed SASL login, a refused certificate and a missing ACL, in lower case.
const FAILED_LOGIN: &[&str] = &["saslauthentication", "_authentication"];
const FAILED_HANDSHAKE: &[&str] = &["alert", "remote error: tls"];
const DENIED: &[&str] = &["topicauthorization", "topic_authorization"];

#[test]
fn franz_go_logs_in_with_each_mechanism() {
    try_each_mechanism(Library::FranzGo);
}

#[test]
fn java_logs_in_with_each_mechanism() {
    try_each_mechanism(Library::Java);
}

#[test]
fn kafka_python_logs_in_with_each_mechanism() {
    try_each_mechanism(Library::KafkaPython);
}

#[test]
fn librdkafka_logs_in_with_each_mechanism() {
    try_each_mechanism(Library::Librdkafka);
}

/// Java's client stalls without this pause. The stall depends on timing, so the test checks the pause itself.
#[test]
fn a_repeated_handshake_over_tls_is_answered_apart_from_earlier_requests() {
    let mut nodes = Nodes::new("handshake-pause", 3);
    nodes.listener("sasl", "SASL_SSL").tls().users(&["alice"]).set("connections.max.reauth.ms", "600000").start();
    let mut alice = nodes.login(1, "sasl", "alice");
    alice.create_topic("orders", 1);
    let metadata = alice.call(12, &MetadataRequest::default().with_topics(None));
    let topic = metadata.topics.iter().find(|topic| topic.name == Some(text("orders"))).unwrap();
    let leader = u16::try_from(topic.partitions[0].leader_id.0).unwrap();
    let (mut alice, produce) = (nodes.login(leader, "sasl", "alice"), produce_request("orders", batch(b"x")));
    wait_for("the leader takes records", DEADLINE, || {
        (alice.call(9, &produce).responses[0].partition_responses[0].error_code == 0).then_some(())
    });

    // With its followers paused, the leader answers a produce only at the request's timeout.
    for follower in nodes.ids().filter(|node| *node != leader) {
        shell("kill -STOP $1", &[&nodes.pid(follower).to_string()]).assert_ok("kill");
    }
    let begun = Instant::now();
    alice.send(9, &produce.with_timeout_ms(500));
    alice.send(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
    alice.receive::<ProduceRequest>(9).expect("an answer");
    assert_eq!(alice.receive::<SaslHandshakeRequest>(1).expect("an answer").error_code, 0);
    assert!(begun.elapsed() >= Duration::from_millis(600), "the handshake's answer followed the produce's at once");
}

fn try_each_mechanism(library: Library) {
    let Some(mut client) = Client::start(library) else { return };
    client.try_passwords();
    client.try_bearer_tokens();
    if matches!(library, Library::Java) {
        client.try_token_whose_key_arrives_late();
    }
    client.try_certificates();
    // The other two libraries cannot send the SCRAM extension `tokenauth`.
    if matches!(library, Library::FranzGo | Library::Java) {
        client.try_delegation_tokens();
    }
    client.try_reauthentication();
}

/// A library's login program, and a node for it alone.
struct Client {
    library: Library,
    program: Process,
    nodes: Nodes,
}

impl Client {
    fn start(library: Library) -> Option<Client> {
        let mut nodes = Nodes::new("clients", 1);
        let program = library.start(&nodes.dir)?;
        nodes.listener("ssl", "SSL").listener("sasl_ssl", "SASL_SSL").listener("sasl_plaintext", "SASL_PLAINTEXT");
        nodes.set("listeners.ssl.client_auth", "required").set("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/");
        nodes.set("delegation.token.secret.key", "the key of the delegation tokens of this test");
        nodes.tls().users(&["admin", "alice", "bob"]).oauth().acls().start();
        let mut admin = nodes.login(1, "sasl_ssl", "admin");
        admin.create_topic("orders", 1);
        admin.allow("alice", ResourceType::Topic, "orders", &[Operation::Read, Operation::Write]);
        admin.allow("alice", ResourceType::Group, "order-*", &[Operation::Read]);
        // An idempotent producer gets no producer id unless it may write to some topic.
        admin.allow("bob", ResourceType::Topic, "other", &[Operation::Write]);
        Some(Client { library, program, nodes })
    }

    fn try_passwords(&mut self) {
        let (alices, bobs) = (&password("alice"), &password("bob"));
        for mechanism in ["PLAIN", SCRAM[0], SCRAM[1]] {
            self.assert_served("sasl_ssl", Login::Password { mechanism, user: "alice", password: alices });
            self.assert_refused("sasl_ssl", Login::Password { mechanism, user: "alice", password: bobs }, FAILED_LOGIN);
        }
        let login = |user, password| Login::Password { mechanism: SCRAM[0], user, password };
        self.assert_served("sasl_plaintext", login("alice", alices));
        self.assert_refused("sasl_plaintext", login("nobody", alices), FAILED_LOGIN);
        self.assert_refused("sasl_plaintext", login("bob", bobs), DENIED);
    }

    fn try_bearer_tokens(&mut self) {
        self.assert_served("sasl_ssl", Login::Bearer(&self.nodes.issuer.token("alice")));
        self.assert_refused("sasl_ssl", Login::Bearer(&Issuer::new("key-1").token("alice")), FAILED_LOGIN);
    }

    /// Java's client never tries again after a refusal.
    fn try_token_whose_key_arrives_late(&mut self) {
        let (successor, log) = (Issuer::new("key-2"), self.nodes.dir.join("node-1.log"));
        let (keys, path) = (successor.jwks(), self.nodes.write("jwks.json", "down"));
        let issuer = std::thread::spawn(move || {
            let has_failed = || std::fs::read_to_string(&log).ok()?.find("the token's key is unknown");
            wait_for("a login fails for lack of keys", DEADLINE, has_failed);
            std::fs::write(path, keys).expect("written");
        });
        self.assert_served("sasl_ssl", Login::Bearer(&successor.token("alice")));
        issuer.join().expect("the keys have arrived");
    }

    fn try_certificates(&mut self) {
        self.assert_served("ssl", Login::Certificate(Some(&self.nodes.ca.client("alice"))));
        self.assert_refused("ssl", Login::Certificate(Some(&self.nodes.ca.client("bob"))), DENIED);
        // Some libraries show a certificate only if its issuer has a name that the server asked for.
        let folder = tempfile::tempdir().expect("a folder");
        let forged = Authority::new(folder.path(), "ca").client("alice");
        self.assert_refused("ssl", Login::Certificate(Some(&forged)), FAILED_HANDSHAKE);
        self.assert_refused("ssl", Login::Certificate(None), FAILED_HANDSHAKE);
    }

    fn try_delegation_tokens(&mut self) {
        let request = CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
        let token = self.nodes.login(1, "sasl_ssl", "alice").call(2, &request);
        assert_eq!(token.error_code, 0);
        let (id, secret) = (token.token_id.as_str(), &BASE64.encode(&token.hmac));
        for mechanism in SCRAM {
            self.assert_served("sasl_ssl", Login::DelegationToken { mechanism, id, secret });
            self.assert_refused("sasl_ssl", Login::DelegationToken { mechanism, id, secret: "wrong" }, FAILED_LOGIN);
        }
    }

    /// Reads the node's counter, because a client would hide a closed connection by opening a new one.
    fn try_reauthentication(&mut self) {
        self.nodes.set("connections.max.reauth.ms", "2000").restart(1);
        self.open("sasl_ssl", Login::Password { mechanism: SCRAM[1], user: "alice", password: &password("alice") });
        wait_for("the client logs in again on its connection", DEADLINE, || {
            self.program.perform(&["send orders filler"]);
            let samples = metrics::scrape_at(&self.nodes.admin(1))?;
            (*samples.get("highwater_reauthentications_total")? > 0.0).then_some(())
        });
        self.program.perform(&["send orders last"]);
    }

    fn assert_served(&mut self, listener: &str, login: Login<'_>) {
        self.open(listener, login);
        let value = format!("order-{}", rand::random::<u64>());
        self.program.perform(&[&format!("send orders {value}"), &format!("read orders {value}")]);
    }

    fn assert_refused(&mut self, listener: &str, login: Login<'_>, words: &[&str]) {
        self.open(listener, login);
        let answer = self.program.ask("send orders refused").to_lowercase();
        assert!(words.iter().any(|word| answer.contains(word)), "{login:?} got {answer:?} instead of {words:?}");
    }

    fn open(&mut self, listener: &str, login: Login<'_>) {
        eprintln!("{:?} at {listener}: {login:?}", self.library);
        self.program.perform(&[&format!("open {}", login.write(self.library, &self.nodes, listener))]);
    }
}

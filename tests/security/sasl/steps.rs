//! Steps that the tests of logins share.

use crate::security::fixture::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use highwater::client::login::{self, LoginError};
use highwater::metadata::access::credential::ScramMechanism::Sha256;
use highwater::security::sasl::client::Login;
use highwater::security::sasl::keys;
use kafka_protocol::messages::*;
use std::io::{Read, Write};

pub const WRONG_PASSWORD: &str = "Invalid username or password";

/// Prepares nodes with a listener named `sasl`, and three users.
pub fn nodes(name: &str, count: u16) -> Nodes {
    let mut nodes = Nodes::new(name, count);
    nodes.listener("sasl", "SASL_PLAINTEXT").users(&["admin", "alice", "bob"]);
    nodes.set("connection.failed.authentication.delay.ms", "0");
    nodes
}

/// Logs in with the command line's client, whose mechanisms are rsasl's.
pub fn log_in(address: &str, login: Login) -> Result<(), LoginError> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let mut connection = highwater::client::connection::Connection::open(address, "test", DEADLINE).await?;
        login::log_in(&mut connection, &login, DEADLINE).await?;
        connection.call(12, &MetadataRequest::default(), DEADLINE).await?;
        Ok(())
    })
}

pub fn is_served(connection: &mut Connection) -> bool {
    connection.try_call(12, &MetadataRequest::default()).is_some()
}

pub fn handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text(mechanism))
}

/// Sends the first message of SCRAM-SHA-256, given without its header. Returns the challenge.
pub fn scram_first(connection: &mut Connection, bare: &str) -> String {
    let answer = connection.authenticate("SCRAM-SHA-256", format!("n,,{bare}").as_bytes()).expect("a challenge");
    String::from_utf8_lossy(&answer.auth_bytes).into()
}

/// Returns the final message. `nonce_prefix` goes in front of the challenge's nonce.
pub fn scram_final(bare: &str, challenge: &str, password: &str, nonce_prefix: &str) -> Vec<u8> {
    let values: Vec<_> = challenge.split(',').map(|attribute| &attribute[2..]).collect();
    let (salt, iterations) = (BASE64_STANDARD.decode(values[1]).expect("a salt"), values[2].parse().expect("a number"));
    let salted = keys::salted_password(Sha256, password.as_bytes(), &salt, iterations);
    let stored = keys::from_salted_password(Sha256, &salted, &salt, iterations).stored_key;
    let front = format!("c=biws,r={nonce_prefix}{}", values[0]);
    let signature = keys::sign(Sha256, &stored, format!("{bare},{challenge},{front}").as_bytes());
    let proof: Vec<_> = keys::sign(Sha256, &salted, b"Client Key").iter().zip(signature).map(|(a, b)| a ^ b).collect();
    format!("{front},p={}", BASE64_STANDARD.encode(proof)).into()
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T, impl ToString>, reason: &str) {
    let Err(error) = result.map_err(|error| error.to_string()) else {
        panic!("the login succeeded in spite of: {reason}")
    };
    assert!(error.contains(reason), "expected `{reason}` in: {error}");
}

/// Returns the counter `highwater_NAME_total` of node 1.
pub fn counter(nodes: &Nodes, name: &str) -> u64 {
    let (mut stream, mut page) = (std::net::TcpStream::connect(nodes.admin(1)).expect("connected"), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("sent");
    stream.read_to_string(&mut page).expect("a page");
    let value = page.lines().find_map(|line| line.strip_prefix(&format!("highwater_{name}_total "))?.parse().ok());
    value.unwrap_or_else(|| panic!("{name} is not in {page}"))
}

//! OAUTHBEARER, and the issuer's keys.

use super::steps::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::security::sasl::client::Login;
use jsonwebtoken::{EncodingKey, Header};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;

#[test]
fn only_current_tokens_of_the_issuer_for_this_cluster_pass() {
    let mut nodes = nodes("sasl-bearer", 1);
    nodes.oauth().start();
    let attempt = |token: &str| nodes.connect(1, "sasl").login_bearer(token);
    let with = |claim: &str, value: Value| {
        let mut claims = claims("carol");
        claims[claim] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        nodes.issuer.sign(&claims)
    };
    let token = nodes.issuer.token("carol");
    log_in(&nodes.address(1, "sasl"), Login::Bearer { token: token.clone() }).unwrap();
    assert!((3_000_000..=3_630_000).contains(&attempt(&token).unwrap().session_lifetime_ms));
    attempt(&with("aud", json!(["other", AUDIENCE]))).unwrap();
    attempt(&with("groups", json!("g".repeat(10_000)))).unwrap();
    attempt(&with("exp", json!(u64::MAX))).unwrap();
    let public_key = EncodingKey::from_secret(nodes.issuer.jwks().as_bytes());
    for (token, reason) in [
        (unsigned_token(&claims("carol")), "not a signed"),
        (jsonwebtoken::encode(&Header::default(), &claims("carol"), &public_key).unwrap(), "algorithm"),
        (Issuer::new("key-1").token("carol"), "no known key"),
        (format!("{}.", token.rsplit_once('.').unwrap().0), "no known key"),
        (with("exp", json!(1)), "expired"),
        (with("nbf", json!(u64::MAX)), "not begun"),
        (with("iss", json!("other")), "another issuer"),
        (with("aud", json!("other")), "another audience"),
        (with("aud", json!([])), "another audience"),
        (with("exp", Value::Null), "lacks"),
        (with("iss", Value::Null), "lacks"),
        (with("aud", Value::Null), "lacks"),
        (with("sub", json!("ANONYMOUS")), "names no user"),
        (with("sub", Value::Null), "names no user"),
    ] {
        assert_refused(attempt(&token), reason);
    }
    let as_admin = format!("n,a=admin,\x01auth=Bearer {token}\x01\x01");
    assert_refused(nodes.connect(1, "sasl").authenticate("OAUTHBEARER", as_admin.as_bytes()), "authorization id");

    // The next regular refresh is an hour away, so only the unknown key id can make the node read the file.
    let successor = Issuer::new("key-2");
    nodes.write("jwks.json", &successor.jwks());
    wait_for("the new key counts", DEADLINE, || attempt(&successor.token("carol")).ok());
}

#[test]
fn keys_from_a_server_outlast_its_failures_and_can_be_withdrawn() {
    let document = Arc::new(Mutex::new("down".to_string()));
    let mut nodes = nodes("sasl-jwks", 1);
    nodes.oauth().set("sasl.oauthbearer.jwks.endpoint.url", &serve(document.clone()));
    nodes.set("sasl.oauthbearer.jwks.endpoint.refresh.ms", "100");
    nodes.set("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "100").start();
    let attempt = || nodes.connect(1, "sasl").login_bearer(&nodes.issuer.token("carol"));
    *document.lock() = nodes.issuer.jwks();
    wait_for("the keys arrive", DEADLINE, || attempt().ok());

    let failures = counter(&nodes, "jwks_failures");
    *document.lock() = Issuer::new("key-2").jwks() + &" ".repeat(1 << 20);
    wait_for("the oversized set is refused", DEADLINE, || (counter(&nodes, "jwks_failures") > failures).then_some(()));
    attempt().unwrap();

    *document.lock() = Issuer::new("key-2").jwks();
    wait_for("the old key is withdrawn", DEADLINE, || attempt().err());
}

/// Serves a document on loopback until the tests end. Returns its URL.
fn serve(document: Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/keys", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let _end_of_request = BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let body = document.lock().clone();
            let _ = write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        }
    });
    url
}

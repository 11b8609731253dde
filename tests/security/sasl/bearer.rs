//! OAUTHBEARER, and the issuer's keys.

use super::steps::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{KeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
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
    assert!((3_000_000..=3_600_000).contains(&attempt(&token).unwrap().session_lifetime_ms));
    attempt(&with("aud", json!(["other", AUDIENCE]))).unwrap();
    attempt(&with("groups", json!("g".repeat(10_000)))).unwrap();
    attempt(&with("exp", json!(u64::MAX))).unwrap();
    let public_key = EncodingKey::from_secret(nodes.issuer.jwks().as_bytes()).unwrap();
    for (token, reason) in [
        (unsigned_token(&claims("carol")), "not a signed"),
        (jsonwebtoken::encode(&Header::default(), &claims("carol"), &public_key).unwrap(), "algorithm"),
        (Issuer::new("key-1").token("carol"), "no known key"),
        (format!("{}.", token.rsplit_once('.').unwrap().0), "no known key"),
        (with("exp", json!(1)), "expired"),
        (with("nbf", json!(u64::MAX)), "not begun"),
        (with("iss", json!("other")), "another issuer"),
        (with("iss", json!(["other", ISSUER])), "not a single text"),
        (with("nbf", json!("tomorrow")), "malformed"),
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
}

#[test]
fn a_session_ends_with_its_token() {
    let mut nodes = nodes("sasl-session", 1);
    nodes.oauth().set("sasl.oauthbearer.clock.skew.seconds", "1000").start();
    let lifetime_ms = |seconds: i64| {
        let mut claims = claims("carol");
        claims["exp"] = json!(claims["iat"].as_i64().unwrap() + seconds);
        nodes.connect(1, "sasl").login_bearer(&nodes.issuer.sign(&claims)).unwrap().session_lifetime_ms
    };
    assert!((500_000..=600_000).contains(&lifetime_ms(600)));
    assert!((800_000..=900_000).contains(&lifetime_ms(-100)), "the broker's clock may be ahead of the issuer's");
}

#[test]
fn a_key_that_is_removed_from_the_file_stops_logging_in() {
    let mut nodes = nodes("sasl-jwks-file", 1);
    nodes.oauth().start();
    let attempt = |issuer: &Issuer| nodes.connect(1, "sasl").login_bearer(&issuer.token("carol"));
    let successor = Issuer::new("key-2");
    nodes.write("jwks.json", &successor.jwks());
    wait_for("the old key is refused", DEADLINE, || attempt(&nodes.issuer).err().filter(|why| why != "closed"));
    attempt(&successor).unwrap();
}

#[test]
fn rsa_keys_count_however_their_issuer_encodes_them() {
    let key = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    // In DER the modulus follows eight bytes of headers, and begins with a zero byte.
    let signed = &key.public_key().as_ref()[8..265];
    let exact = URL_SAFE_NO_PAD.encode(&signed[1..]);
    let last = char::from(exact.as_bytes()[exact.len() - 1] + 1);
    let forms = [
        ("leading-zero", URL_SAFE_NO_PAD.encode(signed)),
        ("standard-alphabet", STANDARD.encode(&signed[1..])),
        ("line-break", format!("{}\r\n{}", &exact[..76], &exact[76..])),
        ("trailing-bits", format!("{}{last}", &exact[..exact.len() - 1])),
    ];
    let short = ("short", URL_SAFE_NO_PAD.encode(&signed[..129]));
    let keys = forms.iter().chain([&short]).map(|(id, n)| json!({"kty": "RSA", "kid": id, "n": n, "e": "AAEAAQ=="}));
    let mut nodes = nodes("sasl-rsa", 1);
    let mut set: Value = serde_json::from_str(&nodes.issuer.jwks()).unwrap();
    set["keys"].as_array_mut().unwrap().extend(keys);
    nodes.oauth().write("jwks.json", &set.to_string());
    nodes.start();
    for (id, _) in &forms {
        let parts = [json!({"alg": "RS256", "kid": id}), claims("carol")];
        let (content, mut signature) = (parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join("."), [0; 256]);
        key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), content.as_bytes(), &mut signature).unwrap();
        let token = format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature));
        assert_eq!(nodes.connect(1, "sasl").login_bearer(&token).err(), None, "{id}");
    }
    assert_eq!(nodes.log(1).lines().filter(|line| line.contains("short") && line.contains("1024 bits")).count(), 1);
}

#[test]
fn a_token_is_refused_for_good_only_if_the_issuers_keys_could_be_read() {
    let document = Arc::new(Mutex::new("down".to_string()));
    let mut nodes = nodes("sasl-issuer-down", 1);
    nodes.oauth().set("sasl.oauthbearer.jwks.endpoint.url", &serve(document.clone()));
    nodes.set("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "100").start();
    let attempt = |issuer: &Issuer| nodes.connect(1, "sasl").login_bearer(&issuer.token("carol")).map(drop);
    let successor = Issuer::new("key-2");
    for issuer in [&nodes.issuer, &successor] {
        *document.lock() = "down".into();
        assert_eq!(attempt(issuer), Err("closed".into()));
        *document.lock() = issuer.jwks();
        let outcome =
            wait_for("the keys arrive", DEADLINE, || Some(attempt(issuer)).filter(|one| *one != Err("closed".into())));
        assert_eq!(outcome, Ok(()));
    }
    let refusal = wait_for("a final answer", DEADLINE, || attempt(&nodes.issuer).err().filter(|why| why != "closed"));
    assert!(refusal.contains("no known key"), "{refusal}");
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

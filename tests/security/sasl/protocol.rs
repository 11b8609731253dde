//! The order, size and deadline of login requests, and re-authentication.

use super::steps::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use kafka_protocol::messages::*;

fn plain(user: &str, password: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{password}").into())
}

#[test]
fn every_version_logs_in_and_requests_may_follow_at_once() {
    let mut nodes = nodes("sasl-versions", 1);
    nodes.start();
    for version in 0..=2 {
        let mut connection = nodes.connect(1, "sasl");
        connection.call(1, &handshake("PLAIN"));
        connection.send(version, &plain("alice", &password("alice")));
        connection.send(12, &MetadataRequest::default());
        let answer = connection.receive::<SaslAuthenticateRequest>(version).unwrap();
        assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
        assert!(connection.receive::<MetadataRequest>(12).is_some());
    }
    for (password, is_right) in [(password("alice"), true), ("wrong".into(), false)] {
        let mut connection = nodes.connect(1, "sasl");
        connection.call(0, &handshake("SCRAM-SHA-256"));
        connection.send_frame(b"n,,n=alice,r=x");
        let challenge = connection.receive_frame().unwrap();
        connection.send_frame(&scram_final("n=alice,r=x", str::from_utf8(&challenge).unwrap(), &password, ""));
        assert_eq!((connection.receive_frame().is_some(), is_served(&mut connection)), (is_right, is_right));
    }
}

#[test]
fn requests_out_of_order_malformed_or_too_large_close_the_connection() {
    let mut nodes = nodes("sasl-order", 1);
    nodes.oauth().listener("plain", "PLAINTEXT").set("highwater.login.timeout.ms", "600000").start();
    let closes = |mistake: &str, steps: &dyn Fn(&mut Connection)| {
        let mut connection = nodes.connect(1, "sasl");
        steps(&mut connection);
        assert!(connection.is_closed(), "the broker answered after {mistake}");
    };
    closes("no login", &|c| c.send(12, &MetadataRequest::default()));
    closes("half a login", &|c| {
        scram_first(c, "n=alice,r=x");
        c.send(12, &MetadataRequest::default());
    });
    closes("no handshake", &|c| assert_eq!(c.call(1, &plain("alice", &password("alice"))).error_code, 34));
    closes("two handshakes", &|c| assert_eq!([1, 1].map(|v| c.call(v, &handshake("PLAIN")).error_code), [0, 34]));
    closes("Kerberos", &|c| {
        let answer = c.call(1, &handshake("GSSAPI"));
        assert_eq!((answer.error_code, answer.mechanisms.len()), (33, 4));
    });
    closes("endless ApiVersions", &|c| {
        assert!((0..20).any(|_| c.try_call(0, &ApiVersionsRequest::default()).is_none()))
    });
    closes("a large frame", &|c| c.send_bytes(&4097_i32.to_be_bytes()));
    closes("a negative length", &|c| c.send_bytes(&[0xff; 4]));
    closes("a large token", &|c| {
        c.call(1, &handshake("OAUTHBEARER"));
        c.send_bytes(&16_385_i32.to_be_bytes());
    });
    for mechanism in ["PLAIN", "SCRAM-SHA-512", "OAUTHBEARER"] {
        for message in [&b""[..], b"n,,", b"\0\0", b"\xff\x01\x01"] {
            closes("a malformed message", &|c| assert_refused(c.authenticate(mechanism, message), "malformed"));
        }
    }
    let as_admin = format!("admin\0alice\0{}", password("alice"));
    closes("another's name", &|c| assert_refused(c.authenticate("PLAIN", as_admin.as_bytes()), "authorization id"));
    assert_eq!(nodes.connect(1, "plain").call(1, &handshake("PLAIN")).error_code, 34);
    assert!(is_served(&mut nodes.login(1, "sasl", "alice")));
}

#[test]
fn a_silent_client_is_closed_at_the_deadline() {
    let mut nodes = nodes("sasl-deadline", 1);
    assert!(nodes.set("highwater.login.timeout.ms", "200").start().connect(1, "sasl").is_closed());
    assert_eq!(counter(&nodes, "login_failures"), 1);
}

#[test]
fn a_session_ends_unless_the_same_user_logs_in_again_in_the_same_way() {
    let mut nodes = nodes("sasl-again", 1);
    nodes.set("connections.max.reauth.ms", "3000").start();
    let alice = || nodes.login(1, "sasl", "alice");
    let (mut idle, mut halfway, mut busy) = (alice(), alice(), alice());
    halfway.call(1, &handshake("PLAIN"));
    for (mechanism, request, reason) in [
        ("PLAIN", plain("bob", &password("bob")), "must keep its user"),
        ("PLAIN", plain("alice", "wrong"), WRONG_PASSWORD),
        ("SCRAM-SHA-256", plain("", ""), "error 33"),
    ] {
        let mut connection = alice();
        assert_refused(connection.authenticate(mechanism, &request.auth_bytes), reason);
        assert!(connection.is_closed());
    }
    wait_for("the session ends", DEADLINE, || (!is_served(&mut busy)).then_some(()));
    assert!(!is_served(&mut halfway), "a handshake alone prolonged the session");
    assert_eq!(idle.login_plain("alice", &password("alice")).unwrap().session_lifetime_ms, 3000);
    assert!(is_served(&mut idle));
    assert_eq!(
        ["reauthentications", "sessions_expired", "login_failures"].map(|name| counter(&nodes, name)),
        [1, 2, 3]
    );
}

#[test]
fn a_node_refuses_incomplete_settings_and_names_them() {
    for (key, value) in [
        ("sasl.oauthbearer.expected.issuer", ""),
        ("sasl.oauthbearer.expected.audience", ""),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:missing.json"),
        ("sasl.oauthbearer.jwks.endpoint.url", "keys.json"),
        ("highwater.oauthbearer.algorithms", "HS256"),
        ("highwater.initial.users.file", "missing-users"),
        ("delegation.token.secret.key", "short"),
        ("sasl.enabled.mechanisms", "GSSAPI"),
    ] {
        let output = nodes("sasl-settings", 1).oauth().set(key, value).refusal(1);
        assert!(output.contains(key), "{key}={value}: {output}");
    }
}

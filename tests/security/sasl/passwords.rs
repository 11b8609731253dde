//! PLAIN, SCRAM, and the requests that manage users.

use super::steps::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::metadata::access::credential::ScramMechanism::{Sha256, Sha512};
use highwater::security::sasl::client::Login;
use highwater::security::sasl::keys;
use kafka_protocol::messages::alter_user_scram_credentials_request::*;
use kafka_protocol::messages::describe_user_scram_credentials_request::*;
use std::time::{Duration, Instant};

/// Returns logins by PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512.
fn logins(user: &str, password: &str) -> [Login; 3] {
    let scram = |mechanism| Login::Scram { mechanism, user: user.into(), password: password.into() };
    [Login::Plain { user: user.into(), password: password.into() }, scram(Sha256), scram(Sha512)]
}

pub fn upsertion(user: &str, password: &str) -> ScramCredentialUpsertion {
    let salted = keys::salted_password(Sha256, password.as_bytes(), b"salt", 8192);
    let upsertion = ScramCredentialUpsertion::default().with_name(text(user)).with_mechanism(1).with_iterations(8192);
    upsertion.with_salt("salt".into()).with_salted_password(salted.into())
}

pub fn alter(
    connection: &mut Connection,
    deleted: &[(&str, i8)],
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let deletions = deleted
        .iter()
        .map(|(user, code)| ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(*code));
    let request =
        AlterUserScramCredentialsRequest::default().with_deletions(deletions.collect()).with_upsertions(upsertions);
    connection.call(0, &request).results.iter().map(|result| result.error_code).collect()
}

#[test]
fn wrong_passwords_and_unknown_users_fail_alike_and_are_delayed_counted_and_logged() {
    let mut nodes = nodes("sasl-passwords", 1);
    let address = nodes.unset("connection.failed.authentication.delay.ms").start().address(1, "sasl");
    for login in logins("alice", &password("alice")) {
        log_in(&address, login).unwrap();
    }
    for login in [logins("alice", "hunter2"), logins("nobody", "hunter2")].concat() {
        let began = Instant::now();
        assert_refused(log_in(&address, login), WRONG_PASSWORD);
        assert!(began.elapsed() >= Duration::from_millis(100), "the refusal was not delayed");
    }
    assert_eq!((counter(&nodes, "logins"), counter(&nodes, "login_failures")), (3, 6));
    wait_for("the log names the user", DEADLINE, || nodes.log(1).contains("\"nobody\" does not exist").then_some(()));
    assert!(!nodes.log(1).contains("hunter2"));
}

#[test]
fn a_scram_proof_counts_only_for_its_own_challenge() {
    let mut nodes = nodes("sasl-nonce", 1);
    nodes.start();
    let attempt = |nonce_prefix, replayed: Option<Vec<u8>>| {
        let (mut connection, bare) = (nodes.connect(1, "sasl"), "n=alice,r=mine");
        let challenge = scram_first(&mut connection, bare);
        let message = replayed.unwrap_or(scram_final(bare, &challenge, &password("alice"), nonce_prefix));
        let result = connection.continue_login(&message);
        assert_eq!(is_served(&mut connection), result.is_ok());
        result.map(|_| message)
    };
    assert_refused(attempt("", Some(attempt("", None).unwrap())), "nonce");
    assert_refused(attempt("other", None), "nonce");
    attempt("mine", None).expect("old versions of librdkafka repeat their nonce");
}

#[test]
fn users_are_changed_on_all_nodes_and_a_restart_brings_none_back() {
    // SCRAM escapes two signs of this name, and SASLprep would change this password.
    const USER: &str = "zoë,x=y";
    const PASSWORD: &str = "ﬁve\u{a0}½";
    let mut nodes = nodes("sasl-users", 3);
    let mut admin = nodes.acls().start().login(1, "sasl", "admin");
    assert_eq!(alter(&mut admin, &[("bob", 1), ("bob", 2)], vec![upsertion(USER, PASSWORD)]), [0, 0]);
    let wrong = vec![
        upsertion("", "x"),
        upsertion("a", "x").with_iterations(4095),
        upsertion("b", "x").with_iterations(16_385),
        upsertion("c", "x").with_mechanism(2),
        upsertion("d", "x").with_mechanism(0),
        upsertion("e", "x"),
        upsertion("f", "x"),
    ];
    assert_eq!(alter(&mut admin, &[("e", 1), ("f", 2)], wrong), [93, 93, 93, 93, 33, 92, 91]);

    let mut describe = |names: &[&str]| {
        let users = names.iter().map(|name| UserName::default().with_name(text(name))).collect();
        admin.call(0, &DescribeUserScramCredentialsRequest::default().with_users(Some(users))).results
    };
    assert_eq!(describe(&[]).iter().map(|result| result.user.as_str()).collect::<Vec<_>>(), ["admin", "alice", USER]);
    let named = describe(&["alice", "alice", "bob", USER]);
    assert_eq!((named[0].error_code, named[1].error_code, named[2].credential_infos[0].iterations), (92, 91, 8192));
    let mut alice = nodes.login(1, "sasl", "alice");
    assert_eq!(alter(&mut alice, &[], vec![upsertion("admin", "x")]), [31]);
    assert_eq!(alice.call(0, &DescribeUserScramCredentialsRequest::default()).error_code, 31);

    nodes.restart(2);
    let address = nodes.address(2, "sasl");
    assert_eq!(logins(USER, PASSWORD).map(|login| log_in(&address, login).is_ok()), [true, true, false]);
    assert_refused(nodes.connect(2, "sasl").login_plain("bob", &password("bob")), WRONG_PASSWORD);
    let salt = |node, user| {
        let challenge = scram_first(&mut nodes.connect(node, "sasl"), &format!("n={user},r=x"));
        challenge.split_once(',').unwrap().1.to_string()
    };
    assert_eq!(salt(1, "nobody"), salt(2, "nobody"), "a changing salt betrays an unknown user");
    assert_ne!(salt(1, "nobody"), salt(1, "bob"), "a shared salt betrays unknown users");
}

#[test]
fn scram_may_leave_its_authorization_id_out_of_the_final_message_as_franz_go_does() {
    let mut nodes = nodes("sasl-authorization-id", 1);
    nodes.start().login(1, "sasl", "alice");
    let attempt = |header: &str| {
        let (mut connection, bare) = (nodes.connect(1, "sasl"), "n=alice,r=nonce");
        let challenge = connection.authenticate("SCRAM-SHA-256", format!("{header}{bare}").as_bytes())?.auth_bytes;
        connection.continue_login(&scram_final(bare, &String::from_utf8_lossy(&challenge), &password("alice"), ""))
    };
    attempt("n,a=alice,").unwrap();
    assert_refused(attempt("n,a=admin,"), "authorization id");
    assert_refused(attempt("y,a=alice,"), "channel binding");
}

//! Delegation tokens.

use super::passwords::{alter, upsertion};
use super::steps::*;
use crate::security::fixture::*;
use crate::support::wait_for;
use base64::prelude::{BASE64_STANDARD, Engine};
use highwater::metadata::access::acl::{Operation, ResourceType};
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::*;

type Token = CreateDelegationTokenResponse;
const SECRET_KEY: &str = "delegation.token.secret.key";

fn create() -> CreateDelegationTokenRequest {
    CreateDelegationTokenRequest::default()
}

fn renew(token: &Token) -> RenewDelegationTokenRequest {
    RenewDelegationTokenRequest::default().with_hmac(token.hmac.clone()).with_renew_period_ms(600_000)
}

fn expire(token: &Token, period_ms: i64) -> ExpireDelegationTokenRequest {
    ExpireDelegationTokenRequest::default().with_hmac(token.hmac.clone()).with_expiry_time_period_ms(period_ms)
}

fn describe_all() -> DescribeDelegationTokenRequest {
    DescribeDelegationTokenRequest::default().with_owners(None)
}

/// Returns the connection and its session's lifetime.
fn use_token(nodes: &Nodes, token: &Token) -> Result<(Connection, i64), String> {
    let (mut connection, bare) = (nodes.connect(1, "sasl"), format!("n={},r=x,tokenauth=true", token.token_id));
    let challenge = scram_first(&mut connection, &bare);
    let answer =
        connection.continue_login(&scram_final(&bare, &challenge, &BASE64_STANDARD.encode(&token.hmac), ""))?;
    Ok((connection, answer.session_lifetime_ms))
}

#[test]
fn a_token_acts_for_its_owner_until_it_expires() {
    let mut nodes = nodes("sasl-tokens", 1);
    nodes.acls().set(SECRET_KEY, "a key only for tests").listener("plain", "PLAINTEXT").start();
    let [mut admin, mut alice, mut bob] = ["admin", "alice", "bob"].map(|user| nodes.login(1, "sasl", user));
    let renewers =
        |kind| vec![CreatableRenewers::default().with_principal_type(text(kind)).with_principal_name(text("bob"))];
    assert_eq!(admin.call(1, &create().with_renewers(renewers("Group"))).error_code, 67);
    assert_eq!(nodes.connect(1, "plain").call(2, &create()).error_code, 64);
    let token = admin.call(1, &create().with_renewers(renewers("User")));
    assert_eq!((token.error_code, token.expiry_timestamp_ms - token.issue_timestamp_ms), (0, 86_400_000));
    assert_eq!([1, 2, 3].map(|version| bob.call(version, &describe_all()).tokens.len()), [1; 3]);
    assert!(bob.call(3, &describe_all().with_owners(Some(Vec::new()))).tokens.is_empty());
    assert!(alice.call(3, &describe_all()).tokens.is_empty());
    assert_eq!((alice.call(1, &renew(&token)).error_code, alice.call(1, &expire(&token, -1)).error_code), (63, 63));
    assert!(bob.call(2, &expire(&token, i64::MAX)).expiry_timestamp_ms < token.max_timestamp_ms);
    assert_eq!(bob.call(2, &renew(&token)).error_code, 0);

    let (mut holder, lifetime_ms) = use_token(&nodes, &token).unwrap();
    assert!((1..=600_000).contains(&lifetime_ms), "{lifetime_ms}");
    assert_eq!(holder.call(0, &DescribeUserScramCredentialsRequest::default()).error_code, 0, "it acts as admin");
    assert_eq!((holder.call(3, &create()).error_code, holder.call(2, &renew(&token)).error_code), (64, 64));
    assert_refused(use_token(&nodes, &token.clone().with_hmac("wrong".into())), WRONG_PASSWORD);

    assert_eq!(admin.call(2, &expire(&token, 0)).error_code, 0);
    assert_refused(use_token(&nodes, &token), WRONG_PASSWORD);
    assert_eq!(admin.call(2, &renew(&token)).error_code, 66);
    assert_eq!([1, 2].map(|version| admin.call(version, &expire(&token, -1)).error_code), [0, 62]);
    assert_refused(use_token(&nodes, &token), WRONG_PASSWORD);

    let for_carol =
        create().with_owner_principal_type(Some(text("User"))).with_owner_principal_name(Some(text("carol")));
    assert_eq!(alice.call(3, &for_carol).error_code, 65);
    admin.allow("alice", ResourceType::User, "User:carol", &[Operation::CreateTokens]);
    let token = alice.call(3, &for_carol);
    assert_eq!((token.principal_name.as_str(), token.token_requester_principal_name.as_str()), ("carol", "alice"));
    assert!(bob.call(3, &describe_all()).tokens.is_empty());
    admin.allow("bob", ResourceType::User, "User:carol", &[Operation::DescribeTokens]);
    assert_eq!(bob.call(3, &describe_all()).tokens.len(), 1);
}

#[test]
fn expired_tokens_are_removed_and_others_need_the_secret_key() {
    let mut nodes = nodes("sasl-token-upkeep", 1);
    nodes.set(SECRET_KEY, "a key only for tests").set("delegation.token.expiry.check.interval.ms", "50").start();
    let mut alice = nodes.login(1, "sasl", "alice");
    let token = alice.call(3, &create());
    assert_eq!(alice.call(3, &create().with_max_lifetime_ms(1)).error_code, 0);
    wait_for("one token is left", DEADLINE, || (alice.call(3, &describe_all()).tokens.len() == 1).then_some(()));
    nodes.restart(1);
    use_token(&nodes, &token).unwrap();
    nodes.unset(SECRET_KEY).restart(1);
    assert_refused(use_token(&nodes, &token), "tokens are off");
    assert_eq!(nodes.login(1, "sasl", "alice").call(3, &create()).error_code, 61);
}

#[test]
fn a_new_token_can_be_removed_at_once_through_any_broker() {
    let mut nodes = nodes("sasl-token-brokers", 3);
    nodes.set(SECRET_KEY, "a key only for tests").start();
    let mut connections = [1, 2, 3].map(|node| nodes.login(node, "sasl", "alice"));
    for round in 0..30 {
        let token = connections[round % 3].call(3, &create());
        assert_eq!(connections[(round + 1) % 3].call(2, &expire(&token, -1)).error_code, 0, "round {round}");
    }
}

#[test]
fn a_deleted_user_loses_its_tokens_and_an_old_password_gets_no_new_credential() {
    let mut nodes = nodes("sasl-token-deleted", 1);
    nodes.set(SECRET_KEY, "a key only for tests").start();
    let [mut admin, mut alice, mut alice_too, mut bob] =
        ["admin", "alice", "alice", "bob"].map(|user| nodes.login(1, "sasl", user));
    let (of_admin, of_alice) = (admin.call(3, &create()), alice.call(3, &create()));
    assert_eq!(alter(&mut admin, &[("alice", 1), ("alice", 2), ("bob", 2)], vec![upsertion("bob", "new")]), [0, 0]);
    assert_refused(use_token(&nodes, &of_alice), WRONG_PASSWORD);
    use_token(&nodes, &of_admin).unwrap();
    assert!(alice.try_call(3, &create()).is_none() && bob.try_call(3, &create()).is_none());
    assert!(alice_too.try_call(0, &AlterUserScramCredentialsRequest::default()).is_none());
}

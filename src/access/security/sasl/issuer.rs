//! Checks the signed JSON Web Tokens of the issuer, and reads the user and the groups from their claims.

use super::error::Refusal;
use super::jwks::IssuerKeys;
use super::keys;
use super::workers::Workers;
use crate::groups::{self, Groups};
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::items;
use highwater_config::key::Key;
use highwater_config::sasl::{
    BEARER_ALGORITHMS, BEARER_AUDIENCE, BEARER_CLOCK_SKEW_SECONDS, BEARER_ISSUER, BEARER_USER_CLAIM, JWKS_URL,
};
use highwater_config::sign_on::{GROUPS_CLAIM, GROUPS_REQUIRED, SCOPES};
use highwater_platform::clock;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{DecodingKey, Validation};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const REQUIRED: [Key<String>; 5] = [JWKS_URL, BEARER_ISSUER, BEARER_AUDIENCE, BEARER_ALGORITHMS, BEARER_USER_CLAIM];

/// The reason for refusing a token whose user is an address that anybody could have typed in.
pub const UNVERIFIED_NAME: &str = "it names the user by the claim email, but its claim email_verified is not true";

/// The conditions that a token must meet.
pub struct IssuerRules {
    pub name: String,
    pub(super) keys: IssuerKeys,
    /// The hash of the settings that decide who a token's holder is.
    pub(crate) digest: [u8; 32],
    validation: Validation,
    pub(crate) user_claim: String,
    /// A JSON pointer, or empty.
    groups_claim: String,
    requires_groups: bool,
    is_replaced: AtomicBool,
    /// Each has its own client at the issuer, and so its own claims.
    pub of_tokens: ClaimCounts,
    pub of_sign_ons: ClaimCounts,
}

/// Counts the logins with and without the claim for groups. A claim that no login has may be mistyped.
#[derive(Default)]
pub struct ClaimCounts {
    pub with_claim: AtomicU64,
    pub without_claim: AtomicU64,
}

impl ClaimCounts {
    pub(crate) fn count(&self, has_claim: bool) {
        if has_claim { &self.with_claim } else { &self.without_claim }.fetch_add(1, Ordering::Relaxed);
    }
}

/// The claims of a token whose signature, issuer, audience and times are right.
pub(crate) struct Claims(pub Value);

/// Returns the names of the settings without which no token can be checked.
pub(crate) fn missing_settings(configs: &BrokerConfigs) -> Vec<&'static str> {
    REQUIRED.into_iter().filter(|key| configs.text(*key).is_empty()).map(Key::name).collect()
}

pub(super) fn digest_of(configs: &BrokerConfigs) -> [u8; 32] {
    let texts = REQUIRED.into_iter().chain([GROUPS_CLAIM]).map(|key| configs.text(key).as_bytes());
    groups::hash(texts.chain([&[u8::from(requires_groups(configs))][..]]))
}

fn requires_groups(configs: &BrokerConfigs) -> bool {
    let has_scope = || items(configs.text(SCOPES)).any(|scope| scope == "groups");
    let setting = configs.text(GROUPS_REQUIRED);
    !configs.text(GROUPS_CLAIM).is_empty() && (setting == "true" || (setting == "auto" && has_scope()))
}

impl IssuerRules {
    pub(super) fn new(configs: &BrokerConfigs, keys: IssuerKeys) -> IssuerRules {
        let mut validation = Validation {
            algorithms: items(configs.text(BEARER_ALGORITHMS)).filter_map(|name| name.parse().ok()).collect(),
            leeway: configs.get(BEARER_CLOCK_SKEW_SECONDS),
            validate_nbf: true,
            ..Validation::default()
        };
        // The library compares a claim only if the token has it.
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[configs.text(BEARER_ISSUER)]);
        validation.set_audience(&items(configs.text(BEARER_AUDIENCE)).collect::<Vec<_>>());
        IssuerRules {
            name: configs.get(BEARER_ISSUER),
            keys,
            digest: digest_of(configs),
            validation,
            user_claim: configs.get(BEARER_USER_CLAIM),
            groups_claim: configs.get(GROUPS_CLAIM),
            requires_groups: requires_groups(configs),
            is_replaced: AtomicBool::new(false),
            of_tokens: ClaimCounts::default(),
            of_sign_ons: ClaimCounts::default(),
        }
    }

    /// Ends all logins under these rules, because other rules may give their tokens other users or groups.
    pub(super) fn replace(&self) {
        self.is_replaced.store(true, Ordering::Relaxed);
    }

    /// Whether no token can pass, because the issuer's keys could never be read.
    pub fn lacks_keys(&self) -> bool {
        self.keys.are_missing()
    }

    pub fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }

    /// Checks a token for the cluster's audience, or an ID token for `client_id`. Keys and URLs inside the token are
    /// never used.
    pub(crate) async fn verify(
        &self,
        workers: &Workers,
        client: IpAddr,
        token: String,
        client_id: Option<&str>,
    ) -> Result<Claims, Refusal> {
        let header =
            jsonwebtoken::decode_header(&token).map_err(|_| Refusal::of_token("it is not a signed JSON Web Token"))?;
        if !self.validation.algorithms.contains(&header.alg) {
            return Err(Refusal::of_token("its algorithm is not allowed"));
        }
        if header.crit.is_some() {
            return Err(Refusal::of_token("its header has critical extensions"));
        }
        // The library refuses a list that mixes families of algorithms.
        let mut validation = Validation { algorithms: vec![header.alg], ..self.validation.clone() };
        client_id.iter().for_each(|id| validation.set_audience(&[id]));
        // Another issuer has other keys too. Its token must neither wait for our issuer, nor get a vaguer reason.
        let unverified = jsonwebtoken::dangerous::insecure_decode::<Value>(&token).map(|token| token.claims);
        if unverified.is_ok_and(|claims| claims["iss"].as_str().is_some_and(|issuer| issuer != self.name)) {
            return Err(of_kind(&ErrorKind::InvalidIssuer));
        }
        let keys = self.keys.candidates(&header).await?;
        let claims =
            workers.run(client, move || decode(&token, &keys, &validation)).await.ok_or(Refusal::Stopping)??;
        // The library accepts a list of issuers, and would let one of them speak for the others.
        if !claims["iss"].is_string() {
            return Err(Refusal::of_token("its claim iss is not a single text"));
        }
        // Keycloak marks its other kinds of token, which may have the cluster's audience but lack the groups.
        let is_other_kind = matches!(claims["typ"].as_str(), Some("ID" | "Logout"));
        if is_other_kind && client_id.is_none() && !self.groups_claim.is_empty() {
            return Err(Refusal::of_token("it is not an access token (claim typ)"));
        }
        Ok(Claims(claims))
    }

    pub(crate) fn user(&self, Claims(claims): &Claims) -> Result<String, Refusal> {
        let claim = &self.user_claim;
        let user = claims[claim].as_str().filter(|user| keys::check_user_name(user).is_ok());
        let refuse = || Refusal::of_token(format!("it names no user in the claim {claim}; see {BEARER_USER_CLAIM}"));
        user.map(String::from).ok_or_else(refuse)
    }

    /// Returns `None` if the claim is missing.
    pub(crate) fn groups(&self, Claims(claims): &Claims) -> Result<Option<Groups>, Refusal> {
        groups_in(claims, &self.groups_claim)
    }

    /// Returns the groups of a login whose tokens lack the claim.
    pub(crate) fn groups_without_claim(&self) -> Result<Groups, Refusal> {
        let claim = &self.groups_claim;
        let refuse =
            || Refusal::of_token(format!("it lacks the claim {claim}; check its scopes, or see {GROUPS_REQUIRED}"));
        (!self.requires_groups).then(Groups::default).ok_or_else(refuse)
    }

    /// Returns the time in milliseconds at which a login with this token ends.
    pub(crate) fn expiry_ms(&self, Claims(claims): &Claims) -> i64 {
        let expiry_ms = (claims["exp"].as_f64().unwrap_or(0.0) * 1_000.0) as i64;
        // A token that passed only thanks to the allowed clock skew would otherwise get a session of no length.
        expiry_ms + if expiry_ms <= clock::wall_ms() { self.validation.leeway as i64 * 1_000 } else { 0 }
    }

    /// Whether the user is named by an address that the issuer has not confirmed. People can often edit such an
    /// address, and so take another's name (CVE-2023-3128).
    pub(crate) fn has_unverified_name(&self, Claims(claims): &Claims) -> bool {
        // Amazon Cognito writes the value as a text.
        self.user_claim == "email" && claims["email_verified"] != true && claims["email_verified"] != "true"
    }

    /// Whether the issuer even says that it has not confirmed that address. Some issuers never say either.
    pub(crate) fn has_disowned_name(&self, Claims(claims): &Claims) -> bool {
        self.user_claim == "email" && (claims["email_verified"] == false || claims["email_verified"] == "false")
    }
}

fn decode(token: &str, keys: &[DecodingKey], validation: &Validation) -> Result<Value, Refusal> {
    for key in keys {
        match jsonwebtoken::decode(token, key, validation) {
            Ok(token) => return Ok(token.claims),
            Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
            Err(error) => return Err(of_kind(error.kind())),
        }
    }
    Err(Refusal::of_token("no known key of the issuer has signed it"))
}

fn of_kind(kind: &ErrorKind) -> Refusal {
    Refusal::of_token(match kind {
        ErrorKind::ExpiredSignature => "it has expired (claim exp)".into(),
        ErrorKind::ImmatureSignature => "its validity has not begun (claim nbf)".into(),
        ErrorKind::InvalidIssuer => format!("it is from another issuer (claim iss); see {BEARER_ISSUER}"),
        ErrorKind::InvalidAudience => format!("it is for another audience (claim aud); see {BEARER_AUDIENCE}"),
        ErrorKind::MissingRequiredClaim(claim) => format!("it lacks a valid claim {claim}"),
        ErrorKind::InvalidClaimFormat(claim) => format!("its claim {claim} is malformed"),
        _ => "it is malformed".into(),
    })
}

/// Groups that the token does not show are never taken for none, because their denials would not count.
///
/// A token without the claim has no groups, because issuers leave it out for services. Applying all denials to it would
/// stop a service whenever any group is denied its topic.
fn groups_in(claims: &Value, pointer: &str) -> Result<Option<Groups>, Refusal> {
    let Some(path) = pointer.strip_prefix('/') else { return Ok(Some(Groups::default())) };
    // Entra ID leaves out more than 200 groups, and sets one of these claims (OpenID Connect Core, 5.6.2).
    let outermost = path.split('/').next().unwrap_or(path);
    let is_left_out = claims.pointer(&format!("/_claim_names/{outermost}")).is_some()
        || (claims["hasgroups"] == true && claims.pointer(pointer).is_none());
    if is_left_out {
        return Err(Refusal::of_token(format!(
            "the issuer has left out the claim {pointer}, because the user has too many groups; let the issuer send \
             only the groups that are assigned to this application"
        )));
    }
    let names = match claims.pointer(pointer) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Array(items)) => items.iter().map(|item| item.as_str().map(String::from)).collect(),
        // Some issuers write a single group without a list.
        Some(other) => other.as_str().map(|name| vec![name.to_string()]),
    };
    let refuse = || Refusal::of_token(format!("its claim {pointer} is not a list of texts; see {GROUPS_CLAIM}"));
    names.map(|names: Vec<String>| Some(Groups::of(names))).ok_or_else(refuse)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn groups_are_read_or_the_token_is_refused() {
        let read = |claims: Value, pointer| groups_in(&claims, pointer).map(|found| Some(found?.names().join(",")));
        assert_eq!(read(json!({"groups": ["b", "a"]}), "/groups"), Ok(Some("a,b".into())));
        assert_eq!(read(json!({"groups": "a b"}), "/groups"), Ok(Some("a b".into())));
        assert_eq!(read(json!({"a/b": {"roles": ["c"]}}), "/a~1b/roles"), Ok(Some("c".into())));
        assert_eq!(read(json!({"groups": ["a"]}), ""), Ok(Some(String::new())));
        assert_eq!(read(json!({"_claim_names": {"other": "src1"}}), "/groups"), Ok(None));
        let left_out = [json!({"_claim_names": {"groups": "src1"}}), json!({"hasgroups": true})];
        for claims in left_out.into_iter().chain([json!({"groups": ["a", 1]}), json!({"groups": {"a": "b"}})]) {
            assert!(read(claims, "/groups").unwrap_err().to_string().contains("claim /groups"));
        }
    }
}

//! The rules of delegation tokens (KIP-48). A token's secret is the HMAC of its id, so the metadata holds no secret.

use super::keys;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::ConfigError;
use highwater_config::sasl::{TOKEN_EXPIRY_MS, TOKEN_MAX_LIFETIME_MS, TOKEN_SECRET_KEY};
use highwater_metadata::access::credential::{DelegationToken, ScramMechanism};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;
use highwater_platform::random;

/// Every holder of a token could guess a short key offline.
const SECRET_KEY_BYTES_MIN: usize = 16;

#[derive(Clone)]
pub struct TokenRules {
    secret_key: String,
    renewal_ms_max: i64,
    lifetime_ms_max: i64,
}

impl TokenRules {
    /// Returns `None` if delegation tokens are off.
    pub(crate) fn of(configs: &BrokerConfigs) -> Result<Option<TokenRules>, ConfigError> {
        let secret_key = configs.text(TOKEN_SECRET_KEY);
        if (1..SECRET_KEY_BYTES_MIN).contains(&secret_key.len()) {
            return Err(ConfigError(format!(
                "delegation.token.secret.key must have at least {SECRET_KEY_BYTES_MIN} bytes; use a random text"
            )));
        }
        Ok((!secret_key.is_empty()).then(|| TokenRules {
            secret_key: secret_key.into(),
            renewal_ms_max: configs.get(TOKEN_EXPIRY_MS),
            lifetime_ms_max: configs.get(TOKEN_MAX_LIFETIME_MS),
        }))
    }

    pub fn issue(
        &self,
        owner: Principal,
        requester: Principal,
        renewers: Vec<Principal>,
        lifetime_ms: i64,
        now_ms: i64,
    ) -> DelegationToken {
        let expiry_max_ms = end_of(now_ms, lifetime_ms, self.lifetime_ms_max);
        let expiry_ms = expiry_max_ms.min(now_ms.saturating_add(self.renewal_ms_max));
        // Command lines would take an id with a leading dash for an option.
        let id = BASE64_URL_SAFE_NO_PAD.encode(random::uuid().as_bytes()).replace('-', "_");
        DelegationToken { id, owner, requester, renewers, issued_ms: now_ms, expiry_ms, expiry_max_ms }
    }

    pub fn renewed_expiry_ms(&self, token: &DelegationToken, period_ms: i64, now_ms: i64) -> i64 {
        token.expiry_max_ms.min(end_of(now_ms, period_ms, self.renewal_ms_max))
    }

    pub fn hmac(&self, id: &str) -> Vec<u8> {
        keys::sign(ScramMechanism::Sha512, self.secret_key.as_bytes(), id.as_bytes())
    }

    /// Returns the password with which a client uses the token in SCRAM.
    pub(super) fn password(&self, id: &str) -> String {
        BASE64_STANDARD.encode(self.hmac(id))
    }

    /// Finds the token with this HMAC. Computes one HMAC for each stored token.
    pub fn find<'a>(&self, access: &'a Access, hmac: &[u8]) -> Option<&'a DelegationToken> {
        access.tokens.values().find(|token| keys::are_equal(&self.hmac(&token.id), hmac))
    }
}

/// Whether the principal may see, renew and expire the token without an ACL.
pub fn is_managed_by(token: &DelegationToken, principal: &Principal) -> bool {
    token.owner == *principal || token.requester == *principal || token.renewers.contains(principal)
}

/// Returns the end of a period that begins now. A period that is not positive means the longest one.
fn end_of(now_ms: i64, period_ms: i64, period_ms_max: i64) -> i64 {
    now_ms.saturating_add(if period_ms > 0 { period_ms.min(period_ms_max) } else { period_ms_max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_wish_of_a_client_exceeds_the_brokers_limits() {
        let rules = TokenRules { secret_key: "key".into(), renewal_ms_max: 10, lifetime_ms_max: 70 };
        let issue = |ms| rules.issue(Principal::user("a"), Principal::user("a"), Vec::new(), ms, 100);
        let ends = [-1, 5, 30, i64::MAX].map(issue).map(|token| (token.expiry_ms, token.expiry_max_ms));
        assert_eq!(ends, [(110, 170), (105, 105), (110, 130), (110, 170)]);
        let renew = |(period_ms, now_ms)| rules.renewed_expiry_ms(&issue(-1), period_ms, now_ms);
        assert_eq!([(-1, 105), (2, 105), (i64::MAX, 105), (-1, 165)].map(renew), [115, 107, 115, 170]);
    }
}

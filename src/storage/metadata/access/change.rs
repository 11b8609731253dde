//! Changes of users, tokens, ACLs and quotas.

use super::acl::Acl;
use super::credential::{DelegationToken, ScramCredential, ScramMechanism};
use super::quota::QuotaEntity;
use serde::{Deserialize, Serialize};

/// One change, which is applied wholly or not at all. The sender validates it. Removing something that does not exist
/// succeeds, and so does adding an ACL twice.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AccessChange {
    AddAcl(Acl),
    RemoveAcl(Acl),
    /// Sets credentials of a user; `None` removes one. A user without credentials no longer exists.
    SetCredentials {
        user: String,
        credentials: Vec<(ScramMechanism, Option<ScramCredential>)>,
    },
    /// Creates the first users of a cluster. Only the first such change has an effect, so a deleted user stays deleted
    /// when a node restarts. Existing users are left as they are.
    SeedUsers(Vec<(String, Vec<(ScramMechanism, ScramCredential)>)>),
    AddToken(DelegationToken),
    /// Is refused if the token no longer exists.
    SetTokenExpiry {
        id: String,
        expiry_ms: i64,
    },
    RemoveToken {
        id: String,
    },
    /// Removes the tokens that expired before this time.
    RemoveExpiredTokens {
        now_ms: i64,
    },
    /// Sets quotas by Kafka's names, such as `producer_byte_rate`; `None` removes one.
    SetQuotas {
        entity: QuotaEntity,
        values: Vec<(String, Option<f64>)>,
    },
    /// Ends the user's sessions in the console. Known since 0.6.0.
    SignOut {
        user: String,
        now_ms: i64,
    },
}

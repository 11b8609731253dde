//! The users, delegation tokens, ACLs and quotas of the cluster.

use crate::access::acl::{AclEntry, ResourcePattern};
use crate::access::credential::{DelegationToken, ScramCredential, ScramMechanism};
use crate::access::quota::QuotaEntity;
use highwater_telemetry::limits;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const ACLS_MAX: usize = 200_000;
/// The most users, the most tokens, and the most entities with quotas.
pub(super) const ENTRIES_MAX: usize = 50_000;

/// Invariant: no map holds an empty value, and `acl_count` is the number of entries in `acls`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Access {
    /// Rises with every change, so that caches can tell when they are stale. It is 0 until the first change.
    pub revision: u64,
    pub has_seeded_users: bool,
    #[serde(deserialize_with = "super::persistent::map")]
    pub users: OrdMap<String, BTreeMap<ScramMechanism, ScramCredential>>,
    /// Delegation tokens by their id.
    #[serde(deserialize_with = "super::persistent::map")]
    pub tokens: OrdMap<String, DelegationToken>,
    #[serde(deserialize_with = "super::persistent::map_of_sets")]
    pub acls: OrdMap<ResourcePattern, OrdSet<AclEntry>>,
    pub acl_count: usize,
    #[serde(deserialize_with = "super::persistent::map")]
    pub quotas: OrdMap<QuotaEntity, BTreeMap<String, f64>>,
}

impl Access {
    /// Whether nothing was ever stored.
    pub fn is_unused(&self) -> bool {
        self.revision == 0
    }

    /// Reports how near the cluster is to its limits.
    pub fn note_usage(&self) {
        limits::ACLS.note_usage(self.acl_count, ACLS_MAX);
        limits::USERS.note_usage(self.users.len(), ENTRIES_MAX);
        limits::TOKENS.note_usage(self.tokens.len(), ENTRIES_MAX);
        limits::QUOTA_ENTITIES.note_usage(self.quotas.len(), ENTRIES_MAX);
    }
}

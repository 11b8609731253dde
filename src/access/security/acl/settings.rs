//! The node's settings for ACLs.

use highwater_config::acl;
use highwater_config::node::NodeConfig;
use highwater_metadata::access::principal::Principal;
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclSettings {
    pub(crate) super_users: BTreeSet<Principal>,
    /// Whether everybody may use a resource that no ACL matches.
    pub(crate) allows_without_acl: bool,
}

impl AclSettings {
    /// Returns `None` if ACLs are off.
    pub fn of(config: &NodeConfig) -> Option<AclSettings> {
        config.kafka.has_acls().then(|| AclSettings {
            super_users: acl::super_users(config.kafka.text(acl::SUPER_USERS)).filter_map(Principal::parse).collect(),
            allows_without_acl: config.kafka.get(acl::ALLOW_EVERYONE),
        })
    }
}

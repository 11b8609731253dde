//! Gives each client its permissions under the newest ACLs.

use super::permissions::{Acls, Permissions, PermissionsKey};
use super::resource::WILDCARD;
use super::settings::AclSettings;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The most clients whose permissions are kept. A full cache is emptied.
const CLIENTS_MAX: usize = 10_000;

pub struct Authorizer {
    settings: AclSettings,
    cache: Mutex<Cache>,
}

/// The newest ACLs that a caller has shown, and the permissions that were derived from them.
#[derive(Default)]
struct Cache {
    revision: u64,
    acls: Acls,
    names_hosts: bool,
    clients: HashMap<PermissionsKey, Arc<Permissions>>,
}

impl Authorizer {
    pub fn new(settings: AclSettings) -> Authorizer {
        Authorizer { settings, cache: Mutex::default() }
    }

    /// Returns a client's permissions under these ACLs or newer ones. Returns `None` for a super user.
    pub fn permissions(&self, access: &Access, principal: &Principal, address: IpAddr) -> Option<Arc<Permissions>> {
        if self.settings.super_users.contains(principal) {
            return None;
        }
        let principal = principal.clone();
        let cache = &mut *self.cache.lock();
        // The revision also rises with users, tokens and quotas.
        if access.revision > cache.revision && !access.acls.ptr_eq(&cache.acls) {
            let names_hosts = access.acls.values().flatten().any(|entry| entry.host != WILDCARD);
            *cache = Cache { revision: access.revision, acls: access.acls.clone(), names_hosts, ..Cache::default() };
        }
        if cache.clients.len() >= CLIENTS_MAX {
            cache.clients.clear();
        }
        let key = PermissionsKey { revision: cache.revision, principal, address: cache.names_hosts.then_some(address) };
        let derive = |key: &PermissionsKey| Arc::new(Permissions::new(&self.settings, cache.acls.clone(), key.clone()));
        Some(cache.clients.entry(key).or_insert_with_key(derive).clone())
    }
}

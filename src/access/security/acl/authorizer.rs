//! Gives each client its permissions under the newest ACLs.

use super::permissions::{Acls, Permissions, PermissionsKey};
use super::recent::RecentDecisions;
use super::resource::WILDCARD;
use super::settings::AclSettings;
use crate::identity::Identity;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::image::access::Access;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The most clients whose permissions are kept. A full cache is emptied.
const CLIENTS_MAX: usize = 10_000;
/// This many groups of a client take as much memory as a further client.
const GROUPS_PER_CLIENT: usize = 32;

pub struct Authorizer {
    settings: AclSettings,
    cache: Mutex<Cache>,
    recent: Arc<RecentDecisions>,
}

/// The newest ACLs that a caller has shown, and the permissions that were derived from them.
#[derive(Default)]
struct Cache {
    revision: u64,
    acls: Acls,
    names_hosts: bool,
    named_groups: BTreeSet<Arc<str>>,
    clients: HashMap<ClientKey, Arc<Permissions>>,
    /// The size of `clients`, in clients without groups.
    weight: usize,
    /// The number of permissions that were ever derived.
    derived: u64,
}

/// A client's principal, the digest of its groups, and its address if that matters.
type ClientKey = (Principal, Option<[u8; 32]>, Option<IpAddr>);

impl Authorizer {
    pub fn new(settings: AclSettings) -> Authorizer {
        Authorizer { settings, cache: Mutex::default(), recent: Arc::default() }
    }

    /// Returns a client's permissions under these ACLs or newer ones. Returns `None` for a super user.
    pub fn permissions(&self, access: &Access, client: &Identity, address: IpAddr) -> Option<Arc<Permissions>> {
        if self.settings.super_users.contains(&client.principal) {
            return None;
        }
        let principal = client.principal.clone();
        let cache = &mut *self.cache.lock();
        // The revision also rises with users, tokens and quotas.
        if access.revision > cache.revision && !access.acls.ptr_eq(&cache.acls) {
            *cache = Cache { derived: cache.derived, ..Cache::of(access) };
        }
        let address = cache.names_hosts.then_some(address);
        let client_key = (principal, client.groups.digest(), address);
        if let Some(known) = cache.clients.get(&client_key) {
            return Some(known.clone());
        }
        if cache.weight >= CLIENTS_MAX {
            cache.clients.clear();
            cache.weight = 0;
        }
        let groups = client.groups.among(&cache.named_groups);
        cache.weight += 1 + groups.len() / GROUPS_PER_CLIENT;
        cache.derived += 1;
        let key = PermissionsKey { revision: cache.revision, principal: client.principal.clone(), groups, address };
        let permissions =
            Permissions::new(&self.settings, cache.acls.clone(), key, (self.recent.clone(), cache.derived));
        Some(cache.clients.entry(client_key).or_insert(Arc::new(permissions)).clone())
    }
}

impl Cache {
    fn of(access: &Access) -> Cache {
        let mut cache = Cache { revision: access.revision, acls: access.acls.clone(), ..Cache::default() };
        for entry in access.acls.values().flatten() {
            cache.names_hosts |= entry.host != WILDCARD;
            let Principal { kind, name } = &entry.principal;
            if kind == Principal::GROUP && !cache.named_groups.contains(name.as_str()) {
                cache.named_groups.insert(name.as_str().into());
            }
        }
        cache
    }
}

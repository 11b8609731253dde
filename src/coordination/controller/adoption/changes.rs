//! Finds the changes that lead from an image to saved facts. With `removes`, all that only the image has goes.

use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_tier::backup::checkpoint::contents::{ConfigsByResource, Contents, Secrets};
use highwater_tier::backup::checkpoint::supplement;
use std::collections::{BTreeMap, BTreeSet};

/// The facts of a checkpoint, or those that a checkpoint of the image would have.
pub(super) type SavedFacts<'a> = (&'a Contents, &'a Secrets);

/// The defaults of topics get a change of their own, and so do the settings for logins. A refusal of another config must
/// neither shorten the retention nor disable the denials for groups.
pub(super) fn configs(own: SavedFacts<'_>, saved: SavedFacts<'_>, removes: bool) -> Vec<ConfigChange> {
    let [own, saved] = [own, saved].map(|(contents, secrets)| {
        let mut all: ConfigsByResource = contents.configs.clone();
        for (resource, values) in &secrets.configs {
            all.entry(resource.clone()).or_default().extend(values.clone());
        }
        all
    });
    let is_default = |name: &str| supplement::inherited_configs().any(|(_, synonym)| synonym == name);
    let split = |(resource, set): (ConfigResource, Edits<String, String>)| {
        let (defaults, others): (BTreeMap<_, _>, _) = set.into_iter().partition(|(name, _)| is_default(name));
        let (logins, others) = others.into_iter().partition(|(name, _)| change_of(name) == Change::ByAdministrator);
        [defaults, logins, others].map(|set| ConfigChange { resource: resource.clone(), set })
    };
    nested_edits(&own, &saved, removes).into_iter().flat_map(split).filter(|change| !change.set.is_empty()).collect()
}

/// The saved passwords replace all those of a user, because the first users of a new cluster may have outdated ones.
pub(super) fn access(own: SavedFacts<'_>, saved: SavedFacts<'_>, removes: bool) -> Vec<AccessChange> {
    // The patterns name every field, so that a new fact of checkpoints does not compile without its way back.
    let Contents { acls, quotas, cluster: _, topics: _, configs: _, links: _, user_count: _, offsets: _ } = saved.0;
    let Secrets { users, tokens, configs: _ } = saved.1;
    let mut changes = Vec::new();

    let [old, new] = [&own.0.acls, acls].map(BTreeSet::<&Acl>::from_iter);
    changes.extend(old.difference(&new).filter(|_| removes).map(|acl| AccessChange::RemoveAcl(Acl::clone(acl))));
    changes.extend(new.difference(&old).map(|acl| AccessChange::AddAcl(Acl::clone(acl))));

    let [old, new] = [&own.0.quotas, quotas].map(|quotas| BTreeMap::from_iter(quotas.iter().cloned()));
    let quotas = nested_edits(&old, &new, removes).into_iter();
    changes.extend(quotas.map(|(entity, values)| AccessChange::SetQuotas { entity, values }));

    let [old, new] = [&own.1.users, users].map(|users| BTreeMap::from_iter(users.iter().cloned()));
    let users = nested_edits(&old, &new, true).into_iter().filter(|(user, _)| removes || new.contains_key(user));
    changes.extend(users.map(|(user, credentials)| AccessChange::SetCredentials { user, credentials }));

    let [old, new] =
        [&own.1.tokens, tokens].map(|all| BTreeMap::from_iter(all.iter().map(|one| (one.id.clone(), one.clone()))));
    changes.extend(edits(&old, &new, removes).into_iter().map(|(id, token)| match token {
        Some(token) if old.contains_key(&id) => AccessChange::SetTokenExpiry { id, expiry_ms: token.expiry_ms },
        Some(token) => AccessChange::AddToken(token),
        None => AccessChange::RemoveToken { id },
    }));
    changes
}

/// New values by key. `None` removes one.
type Edits<K, V> = Vec<(K, Option<V>)>;

fn edits<K: Ord + Clone, V: PartialEq + Clone>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
    removes: bool,
) -> Edits<K, V> {
    let gone = old.keys().filter(|key| removes && !new.contains_key(*key)).map(|key| (key.clone(), None));
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(*value));
    gone.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone())))).collect()
}

fn nested_edits<O: Ord + Clone, K: Ord + Clone, V: PartialEq + Clone>(
    old: &BTreeMap<O, BTreeMap<K, V>>,
    new: &BTreeMap<O, BTreeMap<K, V>>,
    removes: bool,
) -> Vec<(O, Edits<K, V>)> {
    let nothing = BTreeMap::new();
    let changed = edits(old, new, removes).into_iter().map(|(owner, values)| {
        let changed = edits(old.get(&owner).unwrap_or(&nothing), &values.unwrap_or_default(), removes);
        (owner, changed)
    });
    changed.filter(|(_, changed)| !changed.is_empty()).collect()
}

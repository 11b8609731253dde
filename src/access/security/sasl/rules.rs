//! The settings for logins that can change while a node runs.

use super::issuer::{self, IssuerRules};
use super::jwks::IssuerKeys;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_config::sasl::JWKS_URL;
use highwater_config::sign_on::{ADMIN_LOGINS, GROUPS_CLAIM};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use std::sync::Arc;

pub struct LoginRules {
    /// The node's configs, as [`configs_in_force`] returns them.
    pub configs: BrokerConfigs,
    /// `None` if this node takes no tokens.
    pub issuer: Option<Arc<IssuerRules>>,
}

/// Returns the configs of a node's file, with the cluster's values for those that decide which logins are trusted.
/// Below their feature level, groups and the admin port's logins are off.
pub fn configs_in_force(file: &BrokerConfigs, image: &Image) -> BrokerConfigs {
    if !image.allows(Feature::SignOn) {
        return file.with_overrides([(GROUPS_CLAIM.name(), ""), (ADMIN_LOGINS.name(), "false")]);
    }
    let stored = image.configs.of(&ConfigResource::BrokerDefault);
    let stored = stored.iter().filter(|(name, _)| change_of(name) == Change::ByAdministrator);
    file.with_overrides(stored.map(|(name, value)| (name.as_str(), value.as_str())))
}

impl LoginRules {
    /// Returns the rules that follow these. `is_wanted` tells whether the node has a use for tokens.
    pub(super) fn next(&self, configs: BrokerConfigs, is_wanted: bool) -> LoginRules {
        let is_usable = is_wanted && issuer::missing_settings(&configs).is_empty();
        let old = self.issuer.as_ref();
        if let Some(same) = old.filter(|old| is_usable && old.digest == issuer::digest_of(&configs)) {
            return LoginRules { configs, issuer: Some(same.clone()) };
        }
        old.iter().for_each(|old| old.replace());
        let issuer = is_usable.then(|| {
            let known = old.filter(|_| self.configs.text(JWKS_URL) == configs.text(JWKS_URL));
            let keys = known.map_or_else(|| IssuerKeys::start(&configs), |old| old.keys.clone());
            Arc::new(IssuerRules::new(&configs, keys))
        });
        LoginRules { configs, issuer }
    }
}

//! Tells how a restore or a recovery changes who has access through groups, roles and the issuer.

use highwater_admin_api::access::group_acls;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::acl::ResourceType;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::{Command, ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::levels::{FINALIZE_COMMAND, Feature};
use highwater_security::acl::filter::AclFilter;
use highwater_security::sasl::rules::configs_in_force;
use highwater_text::words::listed;
use highwater_tier::backup::checkpoint::contents::Contents;
use highwater_tier::backup::checkpoint::supplement::{self, LOGIN_CONFIGS, SavedConfigs};
use std::collections::BTreeSet;

/// Removes the roles and the settings for logins if the image's level cannot store them. Returns a warning.
pub(super) fn leave_out_newer(image: &Image, contents: &mut Contents) -> Option<String> {
    if image.allows(Feature::SignOn) {
        return None;
    }
    let roles = Vec::from_iter(contents.acls.extract_if(.., |acl| acl.pattern.resource_type == ResourceType::Role));
    let mut left_out = Vec::from_iter((!roles.is_empty()).then(|| format!("the roles {}", group_acls::quoted(&roles))));
    for configs in contents.configs.values_mut() {
        left_out.extend(configs.keys().filter(|name| change_of(name) == Change::ByAdministrator).cloned());
        configs.retain(|name, _| change_of(name) != Change::ByAdministrator);
    }
    (!left_out.is_empty()).then(|| {
        format!(
            "feature level {} cannot store {}; run `{FINALIZE_COMMAND}`, and set that again",
            image.level(),
            left_out.join(", ")
        )
    })
}

/// The settings for logins on each broker of a cluster.
pub(crate) struct LoginConfigs(Vec<BrokerConfigs>);

impl LoginConfigs {
    pub(crate) fn in_force<'a>(image: &Image, files: impl IntoIterator<Item = &'a SavedConfigs>) -> LoginConfigs {
        LoginConfigs(parsed(files).iter().map(|file| configs_in_force(file, image)).collect())
    }

    pub(super) fn saved<'a>(contents: &Contents, files: impl IntoIterator<Item = &'a SavedConfigs>) -> LoginConfigs {
        let stored = || contents.configs.get(&ConfigResource::BrokerDefault).into_iter().flatten();
        let in_force = |file: &BrokerConfigs| file.with_overrides(stored().map(|(name, value)| (&**name, &**value)));
        LoginConfigs(parsed(files).iter().map(in_force).collect())
    }

    fn claims(&self) -> BTreeSet<&str> {
        self.0.iter().map(|configs| configs.text(GROUPS_CLAIM)).collect()
    }

    /// Returns the values that somebody has set here, and that a broker of `other` lacks.
    fn missing_in(&self, other: &LoginConfigs) -> Vec<String> {
        let missing = LOGIN_CONFIGS.iter().filter_map(|definition| {
            let own = Vec::from_iter(self.0.iter().map(|configs| configs.text_of(definition)));
            let set = own.iter().find(|value| **value != definition.default)?;
            let differing = other.0.iter().map(|it| it.text_of(definition)).find(|value| !own.contains(value))?;
            let differing = if differing.is_empty() { "not set" } else { differing };
            Some(format!("{}={set} (here: {differing})", definition.name))
        });
        missing.collect()
    }
}

/// A cluster whose files are unknown has one broker with the defaults.
fn parsed<'a>(files: impl IntoIterator<Item = &'a SavedConfigs>) -> Vec<BrokerConfigs> {
    let files = Vec::from_iter(files.into_iter().map(supplement::file_of));
    if files.is_empty() { vec![BrokerConfigs::default()] } else { files }
}

/// Returns the image with the changes of an adoption.
pub(super) fn image_after(image: &Image, access: &[AccessChange], configs: &[ConfigChange]) -> Image {
    let mut after = image.clone();
    after.apply(image.index, &Command::ChangeAccess { changes: access.to_vec() });
    for ConfigChange { resource, set } in configs {
        after.configs.change(resource, set.iter().map(|(name, value)| (name, value.as_ref())));
    }
    after
}

/// Names the settings of the checkpoint's cluster that do not come back, because only its files had them.
pub(super) fn lost_settings(saved: &LoginConfigs, after: &LoginConfigs) -> Option<String> {
    let missing = saved.missing_in(after);
    (!missing.is_empty()).then(|| {
        format!(
            "the old nodes had other settings for logins, so the ACLs may match other people here: {}",
            missing.join(", ")
        )
    })
}

/// Returns the warnings of a restore. `before` has the settings of the new cluster, and `image` is the restored one.
pub(super) fn of_restore(image: &Image, [saved, before, after]: [&LoginConfigs; 3]) -> Vec<String> {
    let replaced = after.missing_in(before);
    let mut roles = AclFilter::default().select(&image.access);
    roles.retain(|acl| acl.pattern.resource_type == ResourceType::Role);
    let has_groups = !group_acls::all(&image.access).is_empty();
    let older = (has_groups || !roles.is_empty() || !replaced.is_empty()).then(|| {
        "ACLs, roles and the issuer are those of the checkpoint: a permission that was removed later is back, and a \
         later denial is missing"
            .to_string()
    });
    let warnings = [
        older,
        (!roles.is_empty()).then(|| format!("the admin port will have these roles: {}", group_acls::quoted(&roles))),
        (!replaced.is_empty())
            .then(|| format!("the checkpoint replaces settings for logins, also those in files: {}", listed(replaced))),
        of_groups(image, saved, after),
    ];
    warnings.into_iter().flatten().collect()
}

/// Names the denials for groups that have no effect afterwards, or else the ACLs for groups that had none before.
pub(crate) fn of_groups(image: &Image, before: &LoginConfigs, after: &LoginConfigs) -> Option<String> {
    let (acls, denials) = (group_acls::all(&image.access), group_acls::denials(&image.access));
    if after.claims().contains("") && !denials.is_empty() {
        let denials = group_acls::quoted(&denials);
        return Some(format!("these DENIALS WILL HAVE NO EFFECT until all brokers have {GROUPS_CLAIM}: {denials}"));
    }
    let begins = before.claims().contains("") && after.claims().iter().any(|claim| !claim.is_empty());
    (begins && !acls.is_empty()).then(|| {
        format!("these ACLs for groups begin to count, because {GROUPS_CLAIM} is set: {}", group_acls::quoted(&acls))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adoption::plan::{self, Adoption, AdoptionFacts, WayBack};
    use highwater_admin_api::access::sentence;
    use highwater_ids::BrokerId;
    use highwater_metadata::levels::LEVEL_FEATURE;
    use highwater_tier::backup::checkpoint::format::Checkpoint;

    /// Adopts a role and a denial. The claim is a cluster config of the checkpoint, or in the file of the new broker.
    fn adoption(way: WayBack, level: i16, is_claim_saved: bool) -> Adoption {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(String::from));
        let acls =
            ["Group:a may not read topic t", "b may act as admin"].map(|it| sentence::parse(&words(it)).unwrap());
        let claim = SavedConfigs::from([(GROUPS_CLAIM.name().into(), "/groups".into())]);
        let (stored, file) = if is_claim_saved { (claim, SavedConfigs::new()) } else { (SavedConfigs::new(), claim) };
        let configs = [(ConfigResource::BrokerDefault, stored)].into();
        let contents = Contents { acls: acls.concat(), configs, ..Contents::default() };
        let (mut image, files) = (Image::default(), [(BrokerId(1), Some(file))].into());
        image.features.insert(LEVEL_FEATURE.into(), level);
        plan::make(AdoptionFacts {
            way,
            image: &image,
            checkpoint: &Checkpoint::default(),
            contents,
            secrets: None,
            files,
        })
    }

    #[test]
    fn roles_and_the_claim_are_adopted_only_from_their_level_on() {
        for way in [WayBack::Recovery, WayBack::ClusterRestore] {
            let [old, new] = [5, 6].map(|level| adoption(way, level, true));
            assert_eq!([&old, &new].map(|it| (it.access.len(), it.configs.len())), [(1, 0), (2, 1)]);
            let warnings = old.warnings.join("\n");
            assert!(warnings.contains("cannot store the roles \"b may act as admin\", highwater.oidc"), "{warnings}");
            assert!(!new.warnings.concat().contains("DENIALS"));
        }
        assert!(adoption(WayBack::ClusterRestore, 5, true).warnings.concat().contains("DENIALS"));
    }

    #[test]
    fn a_restore_says_that_the_ignored_acls_of_an_old_cluster_begin_to_count() {
        assert!(adoption(WayBack::ClusterRestore, 6, false).warnings.concat().contains("begin to count"));
    }
}

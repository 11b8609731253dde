//! Keeps brokers out whose release is too old for the data in the cluster.

use super::error::ControllerError;
use highwater_metadata::command::BrokerRegistration;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::image::Image;

/// Refuses a broker that would show aborted records to `read_committed` consumers, or would ignore ACLs.
pub(crate) fn check(image: &Image, new: &BrokerRegistration) -> Result<(), ControllerError> {
    let has_transactions = image.serves_transactions() && image.topic_by_name(TRANSACTIONS_TOPIC).is_some();
    if has_transactions && !new.knows_transactions() {
        return Err(ControllerError::Refused(format!(
            "this cluster uses transactions, which release {} lacks; upgrade broker {} to 0.2 or later",
            new.version, new.broker
        )));
    }
    if !image.access.is_unused() && !new.knows_access() {
        return Err(ControllerError::Refused(format!(
            "this cluster has users, ACLs or quotas, which release {} lacks; upgrade broker {} to 0.2 or later",
            new.version, new.broker
        )));
    }
    if image.uses_mirrors_or_tiers() && !new.knows_mirrors_and_tiers() {
        return Err(ControllerError::Refused(format!(
            "this cluster uses mirror links or tiered storage, which release {} lacks; upgrade broker {} to 0.4 or later",
            new.version, new.broker
        )));
    }
    if image.needs_release_0_4() && !new.knows_mirrors_and_tiers() {
        return Err(ControllerError::Refused(format!(
            "this cluster uses share groups, streams groups or client metrics, which release {} lacks; upgrade broker {} \
             to 0.4 or later",
            new.version, new.broker
        )));
    }
    Ok(())
}

/// Refuses `feature`, such as "mirror links", while a broker could not read its commands in the metadata log.
pub fn check_all_know_mirrors_and_tiers(image: &Image, feature: &str) -> Result<(), ControllerError> {
    match image.brokers.values().map(|broker| &broker.registration).find(|broker| !broker.knows_mirrors_and_tiers()) {
        None => Ok(()),
        Some(old) => Err(ControllerError::Refused(format!(
            "broker {} runs release {}, which lacks {feature}; upgrade all nodes first",
            old.broker, old.version
        ))),
    }
}

/// Refuses users, ACLs and quotas while a broker could not read them in the metadata log.
pub fn check_all_know_access(image: &Image) -> Result<(), ControllerError> {
    match image.brokers.values().map(|broker| &broker.registration).find(|broker| !broker.knows_access()) {
        None => Ok(()),
        Some(old) => Err(ControllerError::Refused(format!(
            "broker {} runs release {}, which lacks users, ACLs and quotas; upgrade all nodes first",
            old.broker, old.version
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{image_with, topic};
    use highwater_ids::BrokerId;

    #[test]
    fn an_old_broker_is_refused_once_transactions_were_used() {
        let mut image = image_with(&[1]);
        image.brokers.get_mut(&BrokerId(1)).unwrap().registration.version = "0.2.0".into();
        let new = image.brokers[&BrokerId(1)].registration.clone();
        let old = BrokerRegistration { version: "0.1.0".into(), ..new.clone() };
        assert_eq!(check(&image, &old), Ok(()));
        topic(&mut image, TRANSACTIONS_TOPIC, 1, &[&[1]]);
        assert!(check(&image, &old).unwrap_err().to_string().contains("upgrade broker 1"));
        assert_eq!(check(&image, &new), Ok(()));
    }

    #[test]
    fn an_old_broker_is_refused_once_share_groups_were_used() {
        let mut image = image_with(&[1]);
        let old = BrokerRegistration { version: "0.3.0".into(), ..image.brokers[&BrokerId(1)].registration.clone() };
        assert_eq!(check(&image, &old), Ok(()));
        image.features.insert("share.version".into(), 2);
        assert!(check(&image, &old).unwrap_err().to_string().contains("share groups"));
        assert_eq!(check(&image, &BrokerRegistration { version: "0.4.0".into(), ..old }), Ok(()));
    }

    #[test]
    fn old_brokers_and_acls_exclude_each_other() {
        let mut image = image_with(&[1]);
        image.brokers.get_mut(&BrokerId(1)).unwrap().registration.version = "0.1.0".into();
        let old = image.brokers[&BrokerId(1)].registration.clone();
        assert!(check_all_know_access(&image).is_err());
        image.brokers.get_mut(&BrokerId(1)).unwrap().registration.version = "0.2.0".into();
        assert_eq!((check_all_know_access(&image), check(&image, &old)), (Ok(()), Ok(())));
        image.access.revision = 1;
        assert!(check(&image, &old).is_err());
    }
}

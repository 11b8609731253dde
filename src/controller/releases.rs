//! Keeps brokers out whose release is too old for the data in the cluster.

use super::error::ControllerError;
use crate::metadata::command::BrokerRegistration;
use crate::metadata::group_partition::TRANSACTIONS_TOPIC;
use crate::metadata::image::Image;

/// Refuses a broker that would show aborted records to `read_committed` consumers.
pub fn check(image: &Image, new: &BrokerRegistration) -> Result<(), ControllerError> {
    let has_transactions = image.serves_transactions() && image.topic_by_name(TRANSACTIONS_TOPIC).is_some();
    if has_transactions && !new.knows_transactions() {
        return Err(ControllerError::Refused(format!(
            "this cluster uses transactions, which release {} lacks; upgrade broker {} to 0.2 or later",
            new.version, new.broker
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::{image_with, topic};
    use crate::ids::BrokerId;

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
}

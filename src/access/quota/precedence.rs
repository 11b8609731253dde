//! Finds the quota that is in force for a client, in Kafka's order.

use super::kind::QuotaKind;
use highwater_metadata::access::quota::{EntityName, QuotaEntity};
use highwater_metadata::image::access::Access;
use std::net::IpAddr;

/// Lists the entities whose quotas may apply to a client, the strongest first.
pub(crate) fn of_client(user: &str, client_id: &str) -> Vec<QuotaEntity> {
    let choices = |name: &str| [Some(EntityName::Named(name.into())), Some(EntityName::Default), None];
    let pairs = choices(user)
        .into_iter()
        .flat_map(|user| choices(client_id).map(|client_id| QuotaEntity { user: user.clone(), client_id, ip: None }));
    pairs.filter(|entity| *entity != QuotaEntity::default()).collect()
}

/// Lists the entities whose quotas may apply to an address, the strongest first.
pub(crate) fn of_address(address: IpAddr) -> [QuotaEntity; 2] {
    [EntityName::Named(address.to_string()), EntityName::Default]
        .map(|name| QuotaEntity { ip: Some(name), ..QuotaEntity::default() })
}

/// Returns the first of the entities that has a quota of this kind, and its rate.
pub(crate) fn in_force<'a>(
    access: &Access,
    entities: &'a [QuotaEntity],
    kind: QuotaKind,
) -> Option<(&'a QuotaEntity, f64)> {
    entities.iter().find_map(|entity| Some((entity, *access.quotas.get(entity)?.get(kind.name())?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_kafkas() {
        let show = |name| match name {
            Some(EntityName::Named(name)) => name,
            Some(EntityName::Default) => "*".to_string(),
            None => "-".to_string(),
        };
        let order = of_client("u", "c").into_iter().map(|entity| show(entity.user) + &show(entity.client_id));
        assert_eq!(order.collect::<Vec<_>>(), ["uc", "u*", "u-", "*c", "**", "*-", "-c", "-*"]);
    }
}

//! Reads and checks the entities, values and filters that operators give (KIP-546).

use super::kind::QuotaKind;
use highwater_metadata::access::quota::{EntityName, QuotaEntity};
use std::net::IpAddr;

pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuota {
    #[error("name a user, a client-id, both, or an ip")]
    NoEntity,
    #[error("unknown entity type '{0:.100}'; use user, client-id or ip")]
    UnknownType(String),
    #[error("{0} is given more than once")]
    Repeated(String),
    #[error("an ip cannot be combined with a user or a client-id")]
    Mixed,
    #[error("a name must not be empty; leave it out to mean the default")]
    EmptyName,
    #[error("'{0:.100}' is not an IP address; host names are not resolved")]
    NotAnAddress(String),
    #[error("this entity has no quota '{name:.100}'; use {allowed}")]
    UnknownQuota { name: String, allowed: String },
    #[error("{0} must be a number above 0; delete the quota to lift it")]
    NotPositive(&'static str),
    #[error("{0} must be a whole number")]
    NotWhole(&'static str),
    #[error("a filter must match an exact name, or without a name the default or any entity")]
    Match,
}

/// Reads an entity from pairs of type and name. A missing name means the default.
pub fn parse(parts: &[(&str, Option<&str>)]) -> Result<QuotaEntity, InvalidQuota> {
    check_types(parts.iter().map(|(entity_type, _)| *entity_type))?;
    let mut entity = QuotaEntity::default();
    for &(entity_type, name) in parts {
        let name = Some(match name {
            None => EntityName::Default,
            Some("") => return Err(InvalidQuota::EmptyName),
            Some(name) => EntityName::Named(canonical_name(entity_type, name)?),
        });
        match entity_type {
            USER => entity.user = name,
            CLIENT_ID => entity.client_id = name,
            _ => entity.ip = name,
        }
    }
    if parts.is_empty() { Err(InvalidQuota::NoEntity) } else { Ok(entity) }
}

/// Returns the pairs that [`parse`] reads.
pub fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, Option<&str>)> {
    let all = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    all.into_iter().filter_map(|(entity_type, name)| match name.as_ref()? {
        EntityName::Default => Some((entity_type, None)),
        EntityName::Named(name) => Some((entity_type, Some(name.as_str()))),
    })
}

/// Checks new quotas of an entity. A missing value removes the quota.
pub fn check_values(entity: &QuotaEntity, values: &[(String, Option<f64>)]) -> Result<(), InvalidQuota> {
    let allowed = || QuotaKind::ALL.into_iter().filter(|kind| (*kind == QuotaKind::Connections) == entity.ip.is_some());
    for (place, (name, value)) in values.iter().enumerate() {
        let Some(kind) = allowed().find(|kind| kind.name() == name) else {
            let allowed = allowed().map(QuotaKind::name).collect::<Vec<_>>().join(", ");
            return Err(InvalidQuota::UnknownQuota { name: name.clone(), allowed });
        };
        if values[..place].iter().any(|(earlier, _)| earlier == name) {
            return Err(InvalidQuota::Repeated(name.clone()));
        }
        let Some(value) = *value else { continue };
        if !value.is_finite() || value <= 0.0 {
            return Err(InvalidQuota::NotPositive(kind.name()));
        }
        if value.fract() != 0.0 && !matches!(kind, QuotaKind::RequestTime | QuotaKind::Mutations) {
            return Err(InvalidQuota::NotWhole(kind.name()));
        }
    }
    Ok(())
}

/// The names that a filter accepts for one entity type.
pub enum NameMatch {
    Exact(String),
    Default,
    /// Every name, and the default.
    Any,
}

/// Selects the entities that match all components. A strict filter also leaves out entities with further parts.
pub struct Filter<'a> {
    components: Vec<(&'a str, NameMatch)>,
    is_strict: bool,
}

impl<'a> Filter<'a> {
    pub fn new(mut components: Vec<(&'a str, NameMatch)>, is_strict: bool) -> Result<Self, InvalidQuota> {
        check_types(components.iter().map(|(entity_type, _)| *entity_type))?;
        for (entity_type, wanted) in &mut components {
            if let NameMatch::Exact(name) = wanted {
                *name = canonical_name(entity_type, name)?;
            }
        }
        Ok(Filter { components, is_strict })
    }

    pub fn matches(&self, entity: &QuotaEntity) -> bool {
        let has = |(wanted_type, wanted): &(&str, NameMatch)| {
            parts(entity).filter(|(entity_type, _)| entity_type == wanted_type).any(|(_, name)| match wanted {
                NameMatch::Exact(wanted) => name == Some(wanted.as_str()),
                NameMatch::Default => name.is_none(),
                NameMatch::Any => true,
            })
        };
        self.components.iter().all(has) && (!self.is_strict || parts(entity).count() == self.components.len())
    }
}

fn check_types<'a>(types: impl Iterator<Item = &'a str>) -> Result<(), InvalidQuota> {
    let mut seen = Vec::new();
    for entity_type in types {
        if ![USER, CLIENT_ID, IP].contains(&entity_type) {
            return Err(InvalidQuota::UnknownType(entity_type.into()));
        }
        if seen.contains(&entity_type) {
            return Err(InvalidQuota::Repeated(entity_type.into()));
        }
        seen.push(entity_type);
    }
    if seen.len() > 1 && seen.contains(&IP) { Err(InvalidQuota::Mixed) } else { Ok(()) }
}

/// Returns a name as it is stored. An address has many spellings, and connections are looked up by one of them.
fn canonical_name(entity_type: &str, name: &str) -> Result<String, InvalidQuota> {
    if entity_type != IP {
        return Ok(name.into());
    }
    let address: IpAddr = name.parse().map_err(|_| InvalidQuota::NotAnAddress(name.into()))?;
    Ok(address.to_canonical().to_string())
}

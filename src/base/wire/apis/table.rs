//! Finds the declared APIs by key.

use super::declare::{Api, Listeners, Visitor};
use super::{access, cluster, configs, groups, offsets, records, share_groups, topics, transactions};
use kafka_protocol::messages::ApiKey;

macro_rules! files {
    ($($file:ident),*) => {
        static BY_KEY: ByKey = by_key(&[$($file::APIS),*]);

        /// Calls the visitor for each API.
        pub fn visit(visitor: &mut impl Visitor) {
            $($file::visit_each(visitor);)*
        }
    };
}

files!(access, cluster, configs, groups, offsets, records, share_groups, topics, transactions);

type ByKey = [Option<&'static Api>; 96];

const fn by_key(mut files: &[&[&'static Api]]) -> ByKey {
    let mut table: ByKey = [None; _];
    while let [file, other_files @ ..] = files {
        let mut apis = *file;
        while let [api, other_apis @ ..] = apis {
            assert!(table[api.key as usize].replace(*api).is_none(), "two APIs have the same key");
            apis = other_apis;
        }
        files = other_files;
    }
    table
}

/// Lists the APIs, sorted by key.
pub fn all() -> impl Iterator<Item = &'static Api> {
    BY_KEY.iter().flatten().copied()
}

pub fn get(key: i16) -> Option<&'static Api> {
    *BY_KEY.get(usize::try_from(key).ok()?)?
}

/// Lists the APIs that a kind of listener serves, sorted by key.
pub fn served(is_replica_listener: bool) -> impl Iterator<Item = &'static Api> {
    all().filter_map(move |api| find(api.key, is_replica_listener))
}

/// Returns the API with this key, if a kind of listener serves it.
pub fn find(key: i16, is_replica_listener: bool) -> Option<&'static Api> {
    let only_others = if is_replica_listener { Listeners::Clients } else { Listeners::Replicas };
    get(key).filter(|api| api.listeners != only_others)
}

/// Returns Kafka's name of an API, also of one that is not served; `None` for an unknown key.
pub fn name(key: i16) -> Option<String> {
    get(key).map(|api| api.name.to_string()).or_else(|| ApiKey::try_from(key).ok().map(|known| format!("{known:?}")))
}

/// Returns the name of an API in metrics and logs. Requests of other brokers have `Replica` in front of it.
pub fn metric_name(key: i16, is_from_broker: bool) -> String {
    let origin = if is_from_broker { "Replica" } else { "" };
    format!("{origin}{}", name(key).as_deref().unwrap_or("Unknown"))
}

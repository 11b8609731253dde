//! Lists the APIs and versions that are served. ApiVersions advertises exactly this table.

/// One served API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Api {
    pub key: i16,
    /// The lowest version that ApiVersions advertises. It is below `min` only where clients need to see an older one.
    pub advertised_min: i16,
    pub min: i16,
    pub max: i16,
    /// Whether the listeners for clients serve it.
    pub for_clients: bool,
    /// Whether the replica listener serves it.
    pub for_replicas: bool,
}

impl Api {
    pub fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

pub const PRODUCE: i16 = 0;
pub const FETCH: i16 = 1;
pub const LIST_OFFSETS: i16 = 2;
pub const METADATA: i16 = 3;
pub const OFFSET_COMMIT: i16 = 8;
pub const OFFSET_FETCH: i16 = 9;
pub const FIND_COORDINATOR: i16 = 10;
pub const JOIN_GROUP: i16 = 11;
pub const HEARTBEAT: i16 = 12;
pub const LEAVE_GROUP: i16 = 13;
pub const SYNC_GROUP: i16 = 14;
pub const DESCRIBE_GROUPS: i16 = 15;
pub const LIST_GROUPS: i16 = 16;
pub const SASL_HANDSHAKE: i16 = 17;
pub const API_VERSIONS: i16 = 18;
pub const CREATE_TOPICS: i16 = 19;
pub const DELETE_TOPICS: i16 = 20;
pub const DELETE_RECORDS: i16 = 21;
pub const INIT_PRODUCER_ID: i16 = 22;
pub const OFFSET_FOR_LEADER_EPOCH: i16 = 23;
pub const ADD_PARTITIONS_TO_TXN: i16 = 24;
pub const ADD_OFFSETS_TO_TXN: i16 = 25;
pub const END_TXN: i16 = 26;
pub const WRITE_TXN_MARKERS: i16 = 27;
pub const TXN_OFFSET_COMMIT: i16 = 28;
pub const DESCRIBE_ACLS: i16 = 29;
pub const CREATE_ACLS: i16 = 30;
pub const DELETE_ACLS: i16 = 31;
pub const DESCRIBE_CONFIGS: i16 = 32;
pub const ALTER_CONFIGS: i16 = 33;
pub const ALTER_REPLICA_LOG_DIRS: i16 = 34;
pub const DESCRIBE_LOG_DIRS: i16 = 35;
pub const SASL_AUTHENTICATE: i16 = 36;
pub const CREATE_PARTITIONS: i16 = 37;
pub const CREATE_DELEGATION_TOKEN: i16 = 38;
pub const RENEW_DELEGATION_TOKEN: i16 = 39;
pub const EXPIRE_DELEGATION_TOKEN: i16 = 40;
pub const DESCRIBE_DELEGATION_TOKEN: i16 = 41;
pub const DELETE_GROUPS: i16 = 42;
pub const ELECT_LEADERS: i16 = 43;
pub const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
pub const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;
pub const LIST_PARTITION_REASSIGNMENTS: i16 = 46;
pub const OFFSET_DELETE: i16 = 47;
pub const DESCRIBE_CLIENT_QUOTAS: i16 = 48;
pub const ALTER_CLIENT_QUOTAS: i16 = 49;
pub const DESCRIBE_USER_SCRAM_CREDENTIALS: i16 = 50;
pub const ALTER_USER_SCRAM_CREDENTIALS: i16 = 51;
pub const DESCRIBE_QUORUM: i16 = 55;
pub const UPDATE_FEATURES: i16 = 57;
pub const DESCRIBE_CLUSTER: i16 = 60;
pub const DESCRIBE_PRODUCERS: i16 = 61;
pub const UNREGISTER_BROKER: i16 = 64;
pub const DESCRIBE_TRANSACTIONS: i16 = 65;
pub const LIST_TRANSACTIONS: i16 = 66;
pub const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
pub const CONSUMER_GROUP_DESCRIBE: i16 = 69;
pub const GET_TELEMETRY_SUBSCRIPTIONS: i16 = 71;
pub const PUSH_TELEMETRY: i16 = 72;
pub const LIST_CONFIG_RESOURCES: i16 = 74;
pub const DESCRIBE_TOPIC_PARTITIONS: i16 = 75;
pub const SHARE_GROUP_HEARTBEAT: i16 = 76;
pub const SHARE_GROUP_DESCRIBE: i16 = 77;
pub const SHARE_FETCH: i16 = 78;
pub const SHARE_ACKNOWLEDGE: i16 = 79;
pub const ADD_RAFT_VOTER: i16 = 80;
pub const REMOVE_RAFT_VOTER: i16 = 81;
pub const READ_SHARE_GROUP_STATE: i16 = 84;
pub const WRITE_SHARE_GROUP_STATE: i16 = 85;
pub const STREAMS_GROUP_HEARTBEAT: i16 = 88;
pub const STREAMS_GROUP_DESCRIBE: i16 = 89;
pub const DESCRIBE_SHARE_GROUP_OFFSETS: i16 = 90;
pub const ALTER_SHARE_GROUP_OFFSETS: i16 = 91;
pub const DELETE_SHARE_GROUP_OFFSETS: i16 = 92;
pub const STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: i16 = 93;

const fn client(key: i16, min: i16, max: i16) -> Api {
    Api { key, advertised_min: min, min, max, for_clients: true, for_replicas: false }
}

const fn both(key: i16, min: i16, max: i16) -> Api {
    Api { key, advertised_min: min, min, max, for_clients: true, for_replicas: true }
}

const fn replica(key: i16, min: i16, max: i16) -> Api {
    Api { key, advertised_min: min, min, max, for_clients: false, for_replicas: true }
}

/// Sorted by key.
pub const TABLE: &[Api] = &[
    // librdkafka believes that a broker without Produce 0 cannot take compressed batches. Brokers send each other
    // dead letters.
    Api { key: PRODUCE, advertised_min: 0, min: 3, max: 13, for_clients: true, for_replicas: true },
    both(FETCH, 4, 18),
    client(LIST_OFFSETS, 1, 11),
    client(METADATA, 0, 13),
    client(OFFSET_COMMIT, 2, 10),
    client(OFFSET_FETCH, 1, 10),
    client(FIND_COORDINATOR, 0, 6),
    client(JOIN_GROUP, 0, 9),
    client(HEARTBEAT, 0, 4),
    client(LEAVE_GROUP, 0, 5),
    client(SYNC_GROUP, 0, 5),
    client(DESCRIBE_GROUPS, 0, 6),
    client(LIST_GROUPS, 0, 5),
    client(SASL_HANDSHAKE, 0, 1),
    both(API_VERSIONS, 0, 4),
    client(CREATE_TOPICS, 2, 7),
    client(DELETE_TOPICS, 1, 6),
    client(DELETE_RECORDS, 0, 2),
    client(INIT_PRODUCER_ID, 0, 5),
    both(OFFSET_FOR_LEADER_EPOCH, 2, 4),
    // Versions 4 and 5 are refused on the listeners for clients.
    both(ADD_PARTITIONS_TO_TXN, 0, 5),
    client(ADD_OFFSETS_TO_TXN, 0, 4),
    client(END_TXN, 0, 5),
    both(WRITE_TXN_MARKERS, 1, 2),
    client(TXN_OFFSET_COMMIT, 0, 5),
    client(DESCRIBE_ACLS, 1, 3),
    client(CREATE_ACLS, 1, 3),
    client(DELETE_ACLS, 1, 3),
    client(DESCRIBE_CONFIGS, 1, 4),
    client(ALTER_CONFIGS, 0, 2),
    client(ALTER_REPLICA_LOG_DIRS, 1, 2),
    client(DESCRIBE_LOG_DIRS, 1, 5),
    client(SASL_AUTHENTICATE, 0, 2),
    client(CREATE_PARTITIONS, 0, 3),
    client(CREATE_DELEGATION_TOKEN, 1, 3),
    client(RENEW_DELEGATION_TOKEN, 1, 2),
    client(EXPIRE_DELEGATION_TOKEN, 1, 2),
    client(DESCRIBE_DELEGATION_TOKEN, 1, 3),
    client(DELETE_GROUPS, 0, 2),
    client(ELECT_LEADERS, 0, 2),
    client(INCREMENTAL_ALTER_CONFIGS, 0, 1),
    client(ALTER_PARTITION_REASSIGNMENTS, 0, 1),
    client(LIST_PARTITION_REASSIGNMENTS, 0, 0),
    client(OFFSET_DELETE, 0, 0),
    client(DESCRIBE_CLIENT_QUOTAS, 0, 1),
    client(ALTER_CLIENT_QUOTAS, 0, 1),
    client(DESCRIBE_USER_SCRAM_CREDENTIALS, 0, 0),
    client(ALTER_USER_SCRAM_CREDENTIALS, 0, 0),
    client(DESCRIBE_QUORUM, 0, 2),
    client(UPDATE_FEATURES, 0, 2),
    client(DESCRIBE_CLUSTER, 0, 2),
    client(DESCRIBE_PRODUCERS, 0, 0),
    client(UNREGISTER_BROKER, 0, 0),
    both(DESCRIBE_TRANSACTIONS, 0, 0),
    both(LIST_TRANSACTIONS, 0, 2),
    client(CONSUMER_GROUP_HEARTBEAT, 0, 1),
    client(CONSUMER_GROUP_DESCRIBE, 0, 1),
    client(GET_TELEMETRY_SUBSCRIPTIONS, 0, 0),
    client(PUSH_TELEMETRY, 0, 0),
    client(LIST_CONFIG_RESOURCES, 0, 1),
    client(DESCRIBE_TOPIC_PARTITIONS, 0, 0),
    client(SHARE_GROUP_HEARTBEAT, 1, 1),
    client(SHARE_GROUP_DESCRIBE, 1, 1),
    client(SHARE_FETCH, 1, 2),
    client(SHARE_ACKNOWLEDGE, 1, 2),
    client(ADD_RAFT_VOTER, 0, 1),
    client(REMOVE_RAFT_VOTER, 0, 0),
    replica(READ_SHARE_GROUP_STATE, 0, 0),
    replica(WRITE_SHARE_GROUP_STATE, 0, 0),
    client(STREAMS_GROUP_HEARTBEAT, 0, 1),
    client(STREAMS_GROUP_DESCRIBE, 0, 1),
    client(DESCRIBE_SHARE_GROUP_OFFSETS, 0, 1),
    client(ALTER_SHARE_GROUP_OFFSETS, 0, 0),
    client(DELETE_SHARE_GROUP_OFFSETS, 0, 0),
    client(STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, 0, 0),
];

/// Lists the APIs that a kind of listener serves.
pub fn served(is_replica_listener: bool) -> impl Iterator<Item = &'static Api> {
    TABLE.iter().filter(move |api| if is_replica_listener { api.for_replicas } else { api.for_clients })
}

pub fn find(key: i16, is_replica_listener: bool) -> Option<&'static Api> {
    served(is_replica_listener).find(|api| api.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::cluster::{log_dirs, quorum};
    use crate::handlers::fetch::list_offsets;
    use highwater_wire::{codec, guard};
    use kafka_protocol::messages::ApiKey;
    use kafka_protocol::protocol::VersionRange;

    #[test]
    fn the_table_is_sorted_and_every_version_can_be_decoded_and_encoded() {
        assert!(TABLE.windows(2).all(|pair| pair[0].key < pair[1].key));
        for api in TABLE {
            let known = match api.key {
                STREAMS_GROUP_HEARTBEAT | STREAMS_GROUP_DESCRIBE => VersionRange { min: 0, max: 1 },
                STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE => VersionRange { min: 0, max: 0 },
                key => ApiKey::try_from(key).expect("a known key").valid_versions(),
            };
            let newest = match api.key {
                LIST_OFFSETS => list_offsets::NEWEST_LAYOUT + 1,
                DESCRIBE_LOG_DIRS => log_dirs::WITH_CORDONED,
                SHARE_FETCH | SHARE_ACKNOWLEDGE | WRITE_TXN_MARKERS => 2,
                ADD_RAFT_VOTER => quorum::WITH_ACK,
                DESCRIBE_SHARE_GROUP_OFFSETS => 1,
                _ => known.max,
            };
            assert!(known.min <= api.min && api.max <= newest, "key {}: {known} is known", api.key);
            assert!(api.advertised_min <= api.min && api.min <= api.max, "key {}", api.key);
            let guarded = guard::request_api(api.key).expect("a guarded key");
            let by_hand = |version| codec::DECODED_BY_HAND.contains(&(api.key, version));
            assert!((api.min..=api.max).all(|version| guarded.knows(version) || by_hand(version)), "key {}", api.key);
            assert!(api.advertised_min == api.min || api.key == PRODUCE, "key {}", api.key);
        }
    }

    #[test]
    fn the_replica_listener_serves_only_what_brokers_need() {
        let keys: Vec<i16> = served(true).map(|api| api.key).collect();
        assert_eq!(
            keys,
            [
                PRODUCE,
                FETCH,
                API_VERSIONS,
                OFFSET_FOR_LEADER_EPOCH,
                ADD_PARTITIONS_TO_TXN,
                WRITE_TXN_MARKERS,
                DESCRIBE_TRANSACTIONS,
                LIST_TRANSACTIONS,
                READ_SHARE_GROUP_STATE,
                WRITE_SHARE_GROUP_STATE
            ]
        );
        assert!(find(METADATA, true).is_none());
        assert!(find(WRITE_TXN_MARKERS, false).is_some());
    }

    #[test]
    fn produce_is_advertised_from_0_and_served_from_3() {
        let produce = find(PRODUCE, false).unwrap();
        assert_eq!((produce.advertised_min, produce.max), (0, 13));
        assert!(!produce.serves(2) && produce.serves(3));
    }
}

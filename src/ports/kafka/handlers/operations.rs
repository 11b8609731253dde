//! The operations that a client may do, as the bit fields of Kafka's answers. Each bit is an operation's number.
//! Handlers set all of them, and `kafka/authorize` narrows them for a client that ACLs limit.

/// Means that the client did not ask for the operations.
pub(crate) const NOT_ASKED: i32 = i32::MIN;

/// Create, alter, describe, cluster action, describe and alter configs, idempotent write.
pub(crate) const CLUSTER_OPERATIONS: i32 = 1 << 5 | 1 << 7 | 1 << 8 | 1 << 9 | 1 << 10 | 1 << 11 | 1 << 12;

/// Read, write, create, delete, alter, describe, describe and alter configs.
pub(crate) const TOPIC_OPERATIONS: i32 = 1 << 3 | 1 << 4 | 1 << 5 | 1 << 6 | 1 << 7 | 1 << 8 | 1 << 10 | 1 << 11;

/// Read, delete, describe, describe and alter configs.
pub(crate) const GROUP_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;

//! Access control lists, as Kafka has them. The number of each variant is its code in Kafka's protocol.

use super::principal::Principal;
use serde::{Deserialize, Serialize};

/// One ACL: an entry for the resources that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    pub pattern: ResourcePattern,
    pub entry: AclEntry,
}

/// A set of resources of one type. The literal name `*` matches all of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ResourcePattern {
    pub resource_type: ResourceType,
    pub pattern_type: PatternType,
    pub name: String,
}

/// Allows or denies one operation to one user or group. `User:*` stands for all clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclEntry {
    pub principal: Principal,
    /// The client's IP address, or `*`.
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
    /// A subject of the schema registry. Kafka has no code for it, so its ACL requests show this type only to links.
    Subject = 100,
    /// A role of the admin port. Kafka's ACL requests never show this type.
    Role = 101,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PatternType {
    Literal = 3,
    Prefixed = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Permission {
    Deny = 2,
    Allow = 3,
}

impl ResourceType {
    pub fn from_code(code: i8) -> Option<ResourceType> {
        use ResourceType::*;
        [Topic, Group, Cluster, TransactionalId, DelegationToken, User].into_iter().find(|one| *one as i8 == code)
    }
}

impl PatternType {
    pub fn from_code(code: i8) -> Option<PatternType> {
        use PatternType::*;
        [Literal, Prefixed].into_iter().find(|one| *one as i8 == code)
    }
}

impl Operation {
    pub fn from_code(code: i8) -> Option<Operation> {
        use Operation::*;
        [
            All,
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            CreateTokens,
            DescribeTokens,
            TwoPhaseCommit,
        ]
        .into_iter()
        .find(|one| *one as i8 == code)
    }
}

impl Permission {
    pub fn from_code(code: i8) -> Option<Permission> {
        use Permission::*;
        [Deny, Allow].into_iter().find(|one| *one as i8 == code)
    }
}

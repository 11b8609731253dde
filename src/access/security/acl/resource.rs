//! The things that ACLs protect.

use highwater_metadata::access::acl::{Operation, ResourceType};

/// The name of the only resource of the type `Cluster`.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The names of the resources of the type `Role`. Each role includes those before it.
pub(crate) const ROLE_NAMES: [&str; 3] = ["viewer", "operator", "admin"];
/// Stands for all resources, all users or all hosts.
pub(crate) const WILDCARD: &str = "*";

/// One resource, which need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    DelegationToken(&'a str),
    /// The owner of delegation tokens, such as `User:alice`.
    User(&'a str),
    /// A subject of the schema registry that belongs to no topic.
    Subject(&'a str),
    /// A role of the admin port.
    Role(&'a str),
}

impl<'a> Resource<'a> {
    pub fn type_and_name(self) -> (ResourceType, &'a str) {
        match self {
            Resource::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            Resource::Topic(name) => (ResourceType::Topic, name),
            Resource::Group(name) => (ResourceType::Group, name),
            Resource::TransactionalId(name) => (ResourceType::TransactionalId, name),
            Resource::DelegationToken(name) => (ResourceType::DelegationToken, name),
            Resource::User(name) => (ResourceType::User, name),
            Resource::Subject(name) => (ResourceType::Subject, name),
            Resource::Role(name) => (ResourceType::Role, name),
        }
    }

    pub fn of(resource_type: ResourceType, name: &'a str) -> Resource<'a> {
        match resource_type {
            ResourceType::Cluster => Resource::Cluster,
            ResourceType::Topic => Resource::Topic(name),
            ResourceType::Group => Resource::Group(name),
            ResourceType::TransactionalId => Resource::TransactionalId(name),
            ResourceType::DelegationToken => Resource::DelegationToken(name),
            ResourceType::User => Resource::User(name),
            ResourceType::Subject => Resource::Subject(name),
            ResourceType::Role => Resource::Role(name),
        }
    }
}

/// Lists the operations that Kafka defines for a type of resource, without `All`.
pub fn operations_of(resource_type: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource_type {
        ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::Cluster => {
            &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
        }
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[Describe],
        ResourceType::User => &[CreateTokens, DescribeTokens],
        ResourceType::Subject => &[Read, Write, Delete, Describe, AlterConfigs],
        ResourceType::Role => &[],
    }
}

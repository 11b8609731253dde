//! The names of operations and resource types in sentences and gRPC messages.

use highwater_metadata::access::acl::{Operation, ResourceType};

/// All values of an enum, each with its name.
pub(crate) struct Names<T: 'static>(pub &'static [(T, &'static str)]);

pub(crate) const OPERATIONS: Names<Operation> = Names(&[
    (Operation::Read, "read"),
    (Operation::Write, "write"),
    (Operation::Create, "create"),
    (Operation::Delete, "delete"),
    (Operation::Alter, "alter"),
    (Operation::Describe, "describe"),
    (Operation::DescribeConfigs, "describe-configs"),
    (Operation::AlterConfigs, "alter-configs"),
    (Operation::ClusterAction, "cluster-action"),
    (Operation::IdempotentWrite, "idempotent-write"),
    (Operation::CreateTokens, "create-tokens"),
    (Operation::DescribeTokens, "describe-tokens"),
    (Operation::TwoPhaseCommit, "two-phase-commit"),
    (Operation::All, "all"),
]);

pub(crate) const RESOURCE_TYPES: Names<ResourceType> = Names(&[
    (ResourceType::Topic, "topic"),
    (ResourceType::Group, "group"),
    (ResourceType::Cluster, "cluster"),
    (ResourceType::TransactionalId, "transactional-id"),
    (ResourceType::DelegationToken, "delegation-token"),
    (ResourceType::User, "user"),
    (ResourceType::Subject, "subject"),
    (ResourceType::Role, "role"),
]);

impl<T: Copy + PartialEq> Names<T> {
    pub(crate) fn name(&self, value: T) -> &'static str {
        self.0.iter().find(|(known, _)| *known == value).map_or("unknown", |(_, name)| name)
    }

    pub(crate) fn parse(&self, word: &str) -> Result<T, String> {
        let found = self.0.iter().find(|(_, name)| name.eq_ignore_ascii_case(word));
        found.map(|(value, _)| *value).ok_or_else(|| {
            let names: Vec<&str> = self.0.iter().map(|(_, name)| *name).collect();
            format!("'{word:.100}' is not one of {}", names.join(", "))
        })
    }
}

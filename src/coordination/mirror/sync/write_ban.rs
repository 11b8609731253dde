//! Denies writes to topics at the source, and allows them again. Both may be interrupted and repeated.

use super::acls::{self, SourceAcls};
use super::ban_marks::{mark, write_ban};
use super::error::SyncError;
use crate::source::client::{Source, Target};
use crate::source::error::SourceError;
use highwater_metadata::access::acl::Acl;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use kafka_protocol::protocol::StrBytes;

const ACLS_PER_REQUEST: usize = 1_000;

/// The bans of a source at one moment, and this cluster's access to them.
pub struct WriteBans {
    source: Source,
    cluster_id: String,
    pub(crate) found: SourceAcls,
}

impl WriteBans {
    /// Returns `None` if the source has no authorizer. `cluster_id` is this cluster's.
    pub async fn read(source: Source, cluster_id: String) -> Result<Option<WriteBans>, SyncError> {
        Ok(acls::describe(&source).await?.map(|found| WriteBans { source, cluster_id, found }))
    }

    /// Whether a promotion of this cluster has marked the topic.
    pub fn has_own(&self, topic: &str) -> bool {
        self.found.bans.get(topic).is_some_and(|ban| ban.clusters.contains(&self.cluster_id))
    }

    /// A topic that its team has frozen gets no mark, so that its ACL is never lifted.
    pub async fn impose(&self, topics: &[String]) -> Result<(), SyncError> {
        if self.source.access.uses_iam() {
            let reason = "MSK ignores ACLs for clients that log in with IAM; stop the producers or deny \
                          kafka-cluster:WriteData in their IAM policies, and leave out --deny-writes";
            return Err(SourceError::Unsupported(reason.into()).into());
        }
        let (mut marks, mut bans) = (Vec::new(), Vec::new());
        for topic in topics.iter().filter(|topic| !self.found.acls.contains(&write_ban(topic))) {
            marks.extend((!self.has_own(topic)).then(|| mark(topic, &self.cluster_id)));
            bans.extend((!self.found.bans.get(topic).is_some_and(|ban| ban.is_in_force)).then(|| write_ban(topic)));
        }
        for acls in marks.chunks(ACLS_PER_REQUEST).chain(bans.chunks(ACLS_PER_REQUEST)) {
            let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
            let results = self.source.call(Target::Any, 1..=3, &request).await?.results;
            check_count(results.len(), acls)?;
            results.iter().try_for_each(|result| SyncError::check(result.error_code, "add an ACL"))?;
        }
        Ok(())
    }

    /// A ban stays if the promotion of another cluster needs it too.
    pub async fn lift(&self, topics: &[String]) -> Result<(), SyncError> {
        let (mut marks, mut bans) = (Vec::new(), Vec::new());
        for topic in topics.iter().filter(|topic| self.has_own(topic)) {
            marks.push(mark(topic, &self.cluster_id));
            bans.extend(self.found.bans.get(topic).filter(|ban| ban.clusters.len() == 1).map(|_| write_ban(topic)));
        }
        for acls in bans.chunks(ACLS_PER_REQUEST).chain(marks.chunks(ACLS_PER_REQUEST)) {
            let request = DeleteAclsRequest::default().with_filters(acls.iter().map(filter).collect());
            let results = self.source.call(Target::Any, 1..=3, &request).await?.filter_results;
            check_count(results.len(), acls)?;
            for result in &results {
                SyncError::check(result.error_code, "remove an ACL")?;
                result.matching_acls.iter().try_for_each(|acl| SyncError::check(acl.error_code, "remove an ACL"))?;
            }
        }
        Ok(())
    }
}

fn check_count(results: usize, acls: &[Acl]) -> Result<(), SourceError> {
    match results == acls.len() {
        true => Ok(()),
        false => Err(SourceError::malformed(format!("it has {results} results for {} ACLs", acls.len()))),
    }
}

fn creation(Acl { pattern, entry }: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(pattern.resource_type as i8)
        .with_resource_name(StrBytes::from_string(pattern.name.clone()))
        .with_resource_pattern_type(pattern.pattern_type as i8)
        .with_principal(StrBytes::from_string(entry.principal.to_string()))
        .with_host(StrBytes::from_string(entry.host.clone()))
        .with_operation(entry.operation as i8)
        .with_permission_type(entry.permission as i8)
}

fn filter(acl: &Acl) -> DeleteAclsFilter {
    let same = creation(acl);
    DeleteAclsFilter::default()
        .with_resource_type_filter(same.resource_type)
        .with_resource_name_filter(Some(same.resource_name))
        .with_pattern_type_filter(same.resource_pattern_type)
        .with_principal_filter(Some(same.principal))
        .with_host_filter(Some(same.host))
        .with_operation(same.operation)
        .with_permission_type(same.permission_type)
}

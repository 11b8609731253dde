//! The permissions to see and change users, ACLs and quotas.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict};
use crate::names::text;
use highwater_metadata::access::acl::Operation::{self, Alter, AlterConfigs, Describe, DescribeConfigs};
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;

/// Passes or refuses a whole request. `refusal` builds the response from the error code and its message.
fn on_cluster<R>(
    rights: &Rights<'_>,
    operation: Operation,
    refusal: impl FnOnce(i16, Option<StrBytes>) -> R,
) -> Verdict<R> {
    Verdict::whole(rights.require(operation, Resource::Cluster), |code| {
        refusal(code, Some(text(&format!("this request needs the right {operation:?} on the cluster"))))
    })
}

impl Authorize for DescribeAclsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeAclsResponse> {
        on_cluster(rights, Describe, |code, message| {
            DescribeAclsResponse::default().with_error_code(code).with_error_message(message)
        })
    }
}

impl Authorize for CreateAclsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<CreateAclsResponse> {
        on_cluster(rights, Alter, |code, message| {
            let row = AclCreationResult::default().with_error_code(code).with_error_message(message);
            CreateAclsResponse::default().with_results(vec![row; self.creations.len()])
        })
    }
}

impl Authorize for DeleteAclsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DeleteAclsResponse> {
        on_cluster(rights, Alter, |code, message| {
            let row = DeleteAclsFilterResult::default().with_error_code(code).with_error_message(message);
            DeleteAclsResponse::default().with_filter_results(vec![row; self.filters.len()])
        })
    }
}

impl Authorize for DescribeUserScramCredentialsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeUserScramCredentialsResponse> {
        on_cluster(rights, Describe, |code, message| {
            DescribeUserScramCredentialsResponse::default().with_error_code(code).with_error_message(message)
        })
    }
}

impl Authorize for AlterUserScramCredentialsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterUserScramCredentialsResponse> {
        on_cluster(rights, Alter, |code, message| {
            let deleted = self.deletions.iter().map(|deletion| &deletion.name);
            let users: BTreeSet<_> = deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
            let row = AlterUserScramCredentialsResult::default().with_error_code(code).with_error_message(message);
            let rows = users.into_iter().map(|user| row.clone().with_user(user.clone()));
            AlterUserScramCredentialsResponse::default().with_results(rows.collect())
        })
    }
}

impl Authorize for DescribeClientQuotasRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeClientQuotasResponse> {
        on_cluster(rights, DescribeConfigs, |code, message| {
            DescribeClientQuotasResponse::default().with_error_code(code).with_error_message(message).with_entries(None)
        })
    }
}

impl Authorize for AlterClientQuotasRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<AlterClientQuotasResponse> {
        use alter_client_quotas_response::{EntityData, EntryData};
        on_cluster(rights, AlterConfigs, |code, message| {
            let row = EntryData::default().with_error_code(code).with_error_message(message);
            let rows = self.entries.iter().map(|entry| {
                let parts = entry.entity.iter().map(|part| {
                    EntityData::default()
                        .with_entity_type(part.entity_type.clone())
                        .with_entity_name(part.entity_name.clone())
                });
                row.clone().with_entity(parts.collect())
            });
            AlterClientQuotasResponse::default().with_entries(rows.collect())
        })
    }
}

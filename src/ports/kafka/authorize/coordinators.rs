//! The permission to find the coordinator of a group or of a transactional id.

use super::rights::Rights;
use super::verdict::{Authorize, DeniedRows, Verdict, denial};
use crate::errors;
use crate::handlers::groups::find_coordinator::{GROUP, TRANSACTION, WITH_SEVERAL_KEYS};
use crate::names::text;
use highwater_group::error::GroupError;
use highwater_metadata::access::acl::Operation::Describe;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<FindCoordinatorResponse> {
        let version = rights.context.version;
        if version >= WITH_SEVERAL_KEYS {
            let denied = DeniedRows::take(&mut self.coordinator_keys, |key| refusal(rights, self.key_type, key));
            return Verdict::amend(move |response: &mut FindCoordinatorResponse, _| {
                denied.put_into(&mut response.coordinators)
            });
        }
        let Some(row) = refusal(rights, self.key_type, &self.key) else { return Verdict::Passed };
        let response = FindCoordinatorResponse::default()
            .with_error_code(row.error_code)
            .with_error_message(row.error_message.filter(|_| version >= 1));
        Verdict::Refused(response.with_node_id(row.node_id).with_port(row.port))
    }
}

fn refusal(rights: &Rights<'_>, key_type: i8, key: &StrBytes) -> Option<Coordinator> {
    let (code, message) = match key_type {
        GROUP => (rights.require(Describe, Resource::Group(key)).err()?.code(), denial()),
        TRANSACTION => (rights.require(Describe, Resource::TransactionalId(key)).err()?.code(), denial()),
        _ => {
            let error = GroupError::UnsupportedCoordinator;
            (errors::group(&error), text(&error.to_string()))
        }
    };
    let row = Coordinator::default().with_key(key.clone()).with_node_id((-1).into()).with_port(-1);
    Some(row.with_error_code(code).with_error_message(Some(message)))
}

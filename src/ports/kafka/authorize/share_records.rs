//! The permission to fetch and acknowledge records for a share group. The handlers get each topic from a `FetchGate`.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict};
use crate::errors::Code;
use highwater_metadata::access::acl::Operation::Read;
use highwater_security::acl::resource::Resource;
use highwater_wire::share::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse};

impl Authorize for ShareFetchRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ShareFetchResponse> {
        Verdict::whole(read_group(rights, self.group_id.as_deref()), |error_code| ShareFetchResponse {
            error_code,
            ..ShareFetchResponse::default()
        })
    }
}

impl Authorize for ShareAcknowledgeRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ShareAcknowledgeResponse> {
        Verdict::whole(read_group(rights, self.group_id.as_deref()), |error_code| ShareAcknowledgeResponse {
            error_code,
            ..ShareAcknowledgeResponse::default()
        })
    }
}

fn read_group(rights: &Rights<'_>, group: Option<&str>) -> Result<(), Code> {
    rights.require(Read, Resource::Group(group.ok_or(Code::InvalidRequest)?))
}

//! Handles StreamsGroupTopologyDescriptionUpdate.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors;
use crate::handlers::groups::deposed::unless_deposed;
use highwater_wire::streams::topology_description::*;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<StreamsGroupTopologyDescriptionUpdateRequest>,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let StreamsGroupTopologyDescriptionUpdateRequest { group_id, member_id, topology_epoch, topology_description } =
        request;
    let groups = &context.services.groups;
    let update =
        async { groups.update_topology_description(&group_id, &member_id, topology_epoch, topology_description) };
    let error = unless_deposed(context, &group_id, update).await.err();
    StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: 0,
        error_code: error.as_ref().map_or(0, errors::group),
        error_message: error.map(|error| error.to_string()),
    }
}

//! Starts and cancels the jobs that revive dead records. The request is a tagged field of AlterShareGroupOffsets,
//! because the admin port has no ACLs.

use super::deposed::unless_deposed;
use crate::context::RequestContext;
use crate::errors::{self, Code, ErrorReply};
use highwater_metadata::share_state::partition_of;
use highwater_metadata::share_state::redrive::epoch_of;
use highwater_platform::clock;
use highwater_proto::metadata::{LetterRange, PartitionRedrive, RedriveJob, RedriveRequest};

const ID_BYTES_MAX: usize = 36;
/// The most partitions of letters for one partition of the group. Each of its stored records repeats them.
const RANGES_MAX: usize = 32;

/// The ACLs for the group and the topics have been checked.
pub(super) async fn apply(context: &RequestContext, group: &str, request: RedriveRequest) -> Result<(), ErrorReply> {
    let (groups, image) = (&context.services.groups, context.services.quorum.image());
    let is_valid = |range: &LetterRange| {
        (0..range.end).contains(&range.start)
            && partition_of(&range.partition).is_some_and(|id| image.partition(id).is_some())
    };
    let part = |part: PartitionRedrive| {
        let mut letters = part.job?.letters;
        letters.iter_mut().for_each(|range| range.epoch = epoch_of(&range.partition, &image));
        (letters.len() <= RANGES_MAX && letters.iter().all(is_valid))
            .then_some((partition_of(&part.partition)?, letters))
    };
    let letters: Option<Vec<_>> = request.partitions.into_iter().map(part).collect();
    let Some(letters) = letters.filter(|_| (1..=ID_BYTES_MAX).contains(&request.id.len())) else {
        return Err(ErrorReply::new(Code::InvalidRequest, "the redrive has no id, or names letters that cannot exist"));
    };
    let outcome = if request.cancels {
        unless_deposed(context, group, groups.cancel_redrive(group, &request.id)).await
    } else {
        let (principal, host) = (context.identity.principal.to_string(), context.peer.ip().to_string());
        let (groups_of_token, started_at_ms) = (context.identity.groups.pack(), clock::wall_ms());
        let job = RedriveJob {
            id: request.id,
            principal,
            host,
            groups: groups_of_token,
            started_at_ms,
            ..RedriveJob::default()
        };
        unless_deposed(context, group, groups.start_redrive(group, job, letters)).await
    };
    outcome.map_err(|error| ErrorReply {
        code: Code::try_from_code(errors::group(&error)).unwrap_or(Code::UnknownServerError),
        message: error.to_string(),
    })
}

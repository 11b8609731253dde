//! Lets a node check the bucket, and shows its progress.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::Format;
use crate::progress::StepProgress;
use anyhow::ensure;
use highwater_proto::admin::{TierProblem, VerifyTierRequest, VerifyTierResponse};

/// Returns the totals, and all problems.
pub(crate) async fn run(
    request: VerifyTierRequest,
    access: &ClusterAccess,
    format: Format,
) -> anyhow::Result<(VerifyTierResponse, Vec<TierProblem>)> {
    let mut stream = access.tier().await?.verify(request).await.map_err(call_error)?.into_inner();
    let (mut progress, mut last, mut problems) = (StepProgress::new(format), VerifyTierResponse::default(), Vec::new());
    while let Some(mut report) = stream.message().await.map_err(call_error)? {
        progress.show("segments checked", report.segments, report.segments_total.max(report.segments), "");
        problems.append(&mut report.problems);
        last = report;
    }
    drop(progress);
    ensure!(last.is_complete, "the node ended the check early; run it again");
    Ok((last, problems))
}

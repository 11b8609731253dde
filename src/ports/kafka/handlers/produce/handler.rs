//! A produce request, from its permissions to its response.

use super::append::append;
use super::check::check;
use super::resolve::{refuse, resolve};
use super::verification::verify;
use super::{opening, pace, schemas};
use crate::authorize::produce::AuthorizedProduce;
use crate::context::RequestContext;
use crate::outcome::Started;
use highwater_wire::codec::Header;
use kafka_protocol::messages::ProduceRequest;
use std::time::Duration;
use tokio::time::Instant;

/// For a request whose timeout is 0 or less. A single Kafka broker acknowledges it, because it waits for no sync.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves one produce. A step that fails for a partition notes the failure, and the later steps skip that partition.
///
/// The connection begins no later request until this function returns, so appends keep the order of the connection.
/// The future that it returns overlaps with later requests.
pub(crate) async fn produce(context: RequestContext, header: Header, request: ProduceRequest) -> Started {
    let mut request = AuthorizedProduce::check(&context, request);
    if opening::wait(&context, &request).await {
        request = request.check_again(&context);
    }
    let acks = request.acks();
    let timeout_ms = u64::try_from(request.timeout_ms()).ok().filter(|ms| *ms > 0);
    let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);

    let (topics, resolved) = resolve(&context, &mut request);
    let was_paced = pace::wait(&resolved, acks, timeout).await;
    let (mut checked, job_lease) = check(&context, resolved).await;
    let has_schemas = schemas::is_needed(&checked);
    if has_schemas {
        // Boxed, so that the future of every produce need not have room for this one.
        Box::pin(schemas::check(&context, &mut checked)).await;
    }
    let asked_coordinator = verify(&context, &request, &mut checked).await;
    // An ACL may have been revoked during these waits, and that change may have been answered already.
    if was_paced || job_lease.is_some() || has_schemas || asked_coordinator {
        refuse(&topics, &mut checked, request.new_denials(&context));
    }

    let begun = Instant::now();
    let mut results = append(&context, topics, checked, acks);
    if acks == 0 {
        results.report_refusal(&context, true);
        return Started::Ready(results.unacknowledged());
    }
    if !results.must_wait() {
        return Started::Ready(results.respond(&context, &header));
    }

    Started::Later(Box::pin(async move {
        results.wait_for_replicas(&context, begun, timeout).await;
        results.withdraw_refusals_if_deposed(&context).await;
        results.respond(&context, &header)
    }))
}

//! Calls the `Mirrors` service.

use crate::cluster_access::{AdminChannel, ClusterAccess, MESSAGE_BYTES_MAX, call_error};
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::{DescribeMirrorsRequest, DescribeMirrorsResponse};

/// Returns a client without a deadline of its own, because checks and promotions wait for the source.
pub(crate) async fn client(access: &ClusterAccess) -> anyhow::Result<MirrorsClient<AdminChannel>> {
    for address in &access.admin {
        if matches!(access.probe(address).await, Ok((_, true)))
            && let Ok(channel) = access.stream_channel(address).await
        {
            return Ok(with_limit(channel));
        }
    }
    access.admin().await.map(with_limit)
}

fn with_limit(channel: AdminChannel) -> MirrorsClient<AdminChannel> {
    MirrorsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) async fn describe(
    access: &ClusterAccess,
    request: DescribeMirrorsRequest,
) -> anyhow::Result<DescribeMirrorsResponse> {
    Ok(with_limit(access.admin().await?).describe(request).await.map_err(call_error)?.into_inner())
}

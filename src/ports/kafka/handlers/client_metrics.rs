//! GetTelemetrySubscriptions and PushTelemetry: clients learn which of their metrics to push, and push them (KIP-714).

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::text;
use crate::throttle::{Meter, charged};
use highwater_client_metrics::client::{Client, InstanceId};
use highwater_client_metrics::collector::{Decoding, Push};
use highwater_client_metrics::error::TelemetryError;
use highwater_records::compression::Compression;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};

/// A client takes the first codec that it has.
const CODECS: [Compression; 4] = [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

pub(crate) async fn subscribe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<GetTelemetrySubscriptionsRequest>,
) -> GetTelemetrySubscriptionsResponse {
    let (collector, image) = (&context.services.client_metrics, context.services.quorum.image());
    let given = request.client_instance_id;
    let instance = if given.is_nil() { InstanceId::random() } else { InstanceId(given) };
    match collector.subscribe(&image.configs, Client::new(instance, context.peer, &context.traffic)).await {
        // The schema says that a known id is answered with 0, but Kafka repeats it, and Java's client fails on 0.
        Ok(terms) => GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(instance.0)
            .with_subscription_id(terms.subscription_id)
            .with_accepted_compression_types(CODECS.iter().map(|codec| codec.bits().cast_signed()).collect())
            .with_push_interval_ms(i32::try_from(terms.interval_ms).unwrap_or(i32::MAX))
            .with_telemetry_max_bytes(i32::try_from(collector.push_bytes_max).unwrap_or(i32::MAX))
            .with_delta_temporality(true)
            .with_requested_metrics(terms.metrics.iter().map(|prefix| text(prefix)).collect()),
        Err(refusal) => GetTelemetrySubscriptionsResponse::default().with_error_code(code(&refusal).code()),
    }
}

pub(crate) async fn push(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<PushTelemetryRequest>,
) -> PushTelemetryResponse {
    let (collector, image) = (&context.services.client_metrics, context.services.quorum.image());
    let client = Client::new(InstanceId(request.client_instance_id), context.peer, &context.traffic);
    let push = Push {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        compression: request.compression_type,
        metrics: request.metrics,
    };
    let meter = Meter::of(context);
    let run = move |decoding: Decoding| charged(meter.as_ref(), decoding);
    match collector.push(&image.configs, client, push, run).await {
        Ok(()) => PushTelemetryResponse::default(),
        Err(refusal) => {
            logging::debug!(peer = %context.peer, "refused a client's metrics: {refusal}");
            PushTelemetryResponse::default().with_error_code(code(&refusal).code())
        }
    }
}

/// INVALID_REQUEST and INVALID_RECORD end a client's pushes for good. After the other codes it goes on.
fn code(refusal: &TelemetryError) -> Code {
    match refusal {
        TelemetryError::ReservedId | TelemetryError::Terminated => Code::InvalidRequest,
        TelemetryError::TooEarly | TelemetryError::IdInUse | TelemetryError::Busy => Code::ThrottlingQuotaExceeded,
        TelemetryError::UnknownSubscription => Code::UnknownSubscriptionId,
        TelemetryError::UnknownCompression(_) => Code::UnsupportedCompressionType,
        TelemetryError::TooLarge(_) => Code::TelemetryTooLarge,
        TelemetryError::Malformed(_) => Code::InvalidRecord,
    }
}

//! The APIs for configs, quotas and clients' metrics.

use super::declare::apis;
use kafka_protocol::messages::*;

apis! {
    DESCRIBE_CONFIGS = 32, versions 1-4, flexible 4+, for Clients;
    DescribeConfigsRequest {
        resources: [{ resource_type: i8, resource_name: string, configuration_keys: [string] }],
        include_synonyms: bool, include_documentation(3+): bool,
    }
    DescribeConfigsResponse {
        throttle_time_ms: i32,
        results: [{
            error_code: i16, error_message: string, resource_type: i8, resource_name: string,
            configs: [{
                name: string, value: string, read_only: bool, config_source: i8, is_sensitive: bool,
                synonyms: [{ name: string, value: string, source: i8 }],
                config_type(3+): i8, documentation(3+): string,
            }],
        }],
    }
    errors results.error_code;

    ALTER_CONFIGS = 33, versions 0-2, flexible 2+, for Clients;
    AlterConfigsRequest {
        resources: [{ resource_type: i8, resource_name: string, configs: [{ name: string, value: string }] }],
        validate_only: bool,
    }
    AlterConfigsResponse {
        throttle_time_ms: i32,
        responses: [{ error_code: i16, error_message: string, resource_type: i8, resource_name: string }],
    }
    errors responses.error_code;

    INCREMENTAL_ALTER_CONFIGS = 44, versions 0-1, flexible 1+, for Clients;
    IncrementalAlterConfigsRequest {
        resources: [{
            resource_type: i8, resource_name: string,
            configs: [{ name: string, config_operation: i8, value: string }],
        }],
        validate_only: bool,
    }
    IncrementalAlterConfigsResponse {
        throttle_time_ms: i32,
        responses: [{ error_code: i16, error_message: string, resource_type: i8, resource_name: string }],
    }
    errors responses.error_code;

    DESCRIBE_CLIENT_QUOTAS = 48, versions 0-1, flexible 1+, for Clients;
    DescribeClientQuotasRequest { components: [{ entity_type: string, match_type: i8, match: string }], strict: bool }
    DescribeClientQuotasResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        entries: [{ entity: [{ entity_type: string, entity_name: string }], values: [{ key: string, value: f64 }] }],
    }
    errors error_code;

    ALTER_CLIENT_QUOTAS = 49, versions 0-1, flexible 1+, for Clients;
    AlterClientQuotasRequest {
        entries: [{
            entity: [{ entity_type: string, entity_name: string }],
            ops: [{ key: string, value: f64, remove: bool }],
        }],
        validate_only: bool,
    }
    AlterClientQuotasResponse {
        throttle_time_ms: i32,
        entries: [{ error_code: i16, error_message: string, entity: [{ entity_type: string, entity_name: string }] }],
    }
    errors entries.error_code;

    GET_TELEMETRY_SUBSCRIPTIONS = 71, versions 0-0, flexible 0+, for Clients;
    GetTelemetrySubscriptionsRequest { client_instance_id: uuid }
    GetTelemetrySubscriptionsResponse {
        throttle_time_ms: i32, error_code: i16, client_instance_id: uuid, subscription_id: i32,
        accepted_compression_types: [i8], push_interval_ms: i32, telemetry_max_bytes: i32, delta_temporality: bool,
        requested_metrics: [string],
    }
    errors error_code;

    PUSH_TELEMETRY = 72, versions 0-0, flexible 0+, for Clients;
    PushTelemetryRequest {
        client_instance_id: uuid, subscription_id: i32, terminating: bool, compression_type: i8, metrics: bytes,
    }
    PushTelemetryResponse { throttle_time_ms: i32, error_code: i16 }
    errors error_code;

    LIST_CONFIG_RESOURCES = 74, versions 0-1, flexible 0+, for Clients;
    ListConfigResourcesRequest { resource_types(1+): [i8] }
    ListConfigResourcesResponse {
        throttle_time_ms: i32, error_code: i16,
        config_resources: [{ resource_name: string, resource_type(1+): i8 }],
    }
    errors error_code;
}

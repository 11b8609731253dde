//! One config as a row of the response to DescribeConfigs.

use crate::names::text;
use highwater_config::definition::Kind;
use highwater_metadata::config_view::DescribedConfig;
use highwater_wire::lossy::TEXT_BYTES_MAX;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use kafka_protocol::protocol::StrBytes;

pub(crate) fn config_row(
    config: DescribedConfig,
    version: i16,
    with_synonyms: bool,
    with_docs: bool,
) -> DescribeConfigsResourceResult {
    let mut row = DescribeConfigsResourceResult::default()
        .with_name(text(config.name))
        .with_value(config.value().and_then(sendable))
        .with_is_sensitive(config.kind == Kind::Secret)
        .with_read_only(config.read_only)
        .with_config_source(config.source as i8)
        .with_documentation(None);
    if with_synonyms && config.kind != Kind::Secret {
        let synonyms = config.synonyms.into_iter().map(|(name, value, source)| {
            DescribeConfigsSynonym::default()
                .with_name(text(name))
                .with_value(sendable(&value))
                .with_source(source as i8)
        });
        row.synonyms = synonyms.collect();
    }
    if version >= 3 {
        row.config_type = type_number(config.kind);
        row.documentation = with_docs.then(|| text(config.doc));
    }
    row
}

/// A file or the admin API can set a value that is too long for the protocol. Java's client would die on it.
fn sendable(value: &str) -> Option<StrBytes> {
    (value.len() <= TEXT_BYTES_MAX).then(|| text(value))
}

/// Returns Kafka's number for the type.
fn type_number(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::Text | Kind::AddressCounts | Kind::OneOf(_) | Kind::OneOfAnyCase(_) => 2,
        Kind::Int { max, .. } | Kind::IntOrAuto { max, .. } if max <= i64::from(i32::MAX) => 3,
        Kind::Int { .. } | Kind::IntOrAuto { .. } => 5,
        Kind::Decimal { .. } => 6,
        Kind::List | Kind::ListOf(_) | Kind::Replicas => 7,
        Kind::Secret => 9,
    }
}

//! Lays a record out as Kafka's default formatter does.

use crate::kafka_tools::properties::Properties;
use highwater_cli::consume::printer::Layout;
use highwater_cli::record_bytes;

/// The names of the default formatter since Kafka 3.8, and before.
pub(crate) const FORMATTERS: [&str; 2] =
    ["org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter"];

pub(crate) fn of(mut properties: Properties) -> anyhow::Result<Layout> {
    let mut prints = |part: &str| properties.take_switch(&format!("print.{part}"), part == "value");
    let (timestamp, partition, offset) = (prints("timestamp")?, prints("partition")?, prints("offset")?);
    let (headers, key, value) = (prints("headers")?, prints("key")?, prints("value")?);
    let separator = properties.take_or("key.separator", "\t");
    let headers_separator = properties.take_or("headers.separator", ",");
    let null = properties.take_or("null.literal", "null");
    for name in ["key.deserializer", "value.deserializer"] {
        properties.take_only(name, &["org.apache.kafka.common.serialization.StringDeserializer"])?;
    }
    properties.refuse_rest()?;
    Ok(Box::new(move |number, record, is_terminal| {
        let text = |bytes: Option<&[u8]>| match bytes {
            None => null.as_bytes().to_vec(),
            Some(_) if is_terminal => record_bytes::shown(bytes).into_bytes(),
            Some(bytes) => bytes.to_vec(),
        };
        let all_headers = || {
            let each =
                record.headers.iter().map(|(name, value)| [text(Some(&name[..])), text(value.as_deref())].join(&b':'));
            match each.collect::<Vec<_>>() {
                none if none.is_empty() => b"NO_HEADERS".to_vec(),
                all => all.join(headers_separator.as_bytes()),
            }
        };
        let time_kind = if record.is_append_time { "LogAppendTime" } else { "CreateTime" };
        let parts = [
            timestamp.then(|| format!("{time_kind}:{}", record.timestamp_ms).into_bytes()),
            partition.then(|| format!("Partition:{number}").into_bytes()),
            offset.then(|| format!("Offset:{}", record.offset).into_bytes()),
            headers.then(all_headers),
            key.then(|| text(record.key.as_deref())),
            value.then(|| text(record.value.as_deref())),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(separator.as_bytes())
    }))
}

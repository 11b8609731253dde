//! Turns keys and values into JSON for people, and back.

use super::access::Access;
use super::cache::Purpose;
use super::contract::RuleSet;
use super::error::{ErrorKind, Outcome};
use super::names::{Version, subject_of};
use super::view::{Found, Shown, View};
use highwater_schema::Schema;
use highwater_schema::framing::{self, Part};
use std::sync::Arc;

/// A key or a value that names a known schema.
pub struct Decoded {
    pub schema: Found,
    /// The data as JSON, or the reason why it does not fit the schema.
    pub json: Result<String, String>,
    /// Absent if the schema cannot be read.
    pub parsed: Option<Arc<Schema>>,
}

impl View {
    /// Returns `None` if the bytes name no schema that the caller may read. Any bytes that begin with 0 or 1 seem to
    /// name one.
    pub fn decode<'a>(
        &self,
        access: &Access,
        topic: &str,
        part: Part,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Decoded> {
        let (id, payload) = framing::split(part, bytes, headers).ok()?;
        let schema = access.by_id(self, id, &self.resolve_alias(&subject_of(topic, part))).ok()?;
        let parsed = self.parsed_for(&schema, Purpose::Records).map_err(|error| error.to_string());
        let json = parsed.clone().and_then(|parsed| {
            let _memory = self.cache.value_memory(bytes, || parsed.decoding_bytes(payload))?;
            parsed.to_json(payload).map_err(|flaw| flaw.to_string())
        });
        Some(Decoded { schema, json, parsed: parsed.ok() })
    }

    /// Encodes JSON with a subject's latest schema, whose id goes in front.
    pub fn encode(&self, subject: &str, json: &[u8]) -> Outcome<Vec<u8>> {
        let found = self.version(&self.resolve_alias(subject), Version::Latest, Shown::Live)?;
        if self.content(&found)?.rule_set.as_ref().is_some_and(RuleSet::changes_records) {
            return Err(ErrorKind::NotPermitted.because(format!(
                "the schema of '{subject}' has rules that change records, such as encryption; only a serializer \
                 runs those"
            )));
        }
        let misfit = |reason: &dyn ToString| {
            ErrorKind::InvalidSchema.because(format!(
                "it does not fit version {} of '{subject}': {}",
                found.version,
                reason.to_string()
            ))
        };
        let json = str::from_utf8(json).map_err(|_| misfit(&"it is not UTF-8"))?;
        let schema = self.parsed_for(&found, Purpose::Records)?;
        let memory = self.cache.value_memory(json.as_bytes(), || schema.encoding_bytes(json));
        let _memory = memory.map_err(|reason| ErrorKind::TooLarge.because(reason))?;
        let payload = schema.payload_of(json, None).map_err(|flaw| misfit(&flaw))?;
        Ok(framing::with_id(found.id, &payload))
    }
}

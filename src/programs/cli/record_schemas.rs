//! Turns records into JSON for `consume --decode`, and JSON into records for `produce --subject`. The schemas come from
//! the admin port.

use super::cluster_access::{ClusterAccess, SchemasClient, call_error};
use super::output;
use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use highwater_client::consumer::ReceivedRecord;
use highwater_client::producer::RecordToSend;
use highwater_platform::clock;
use highwater_proto::admin::{FindSchemaRequest, FindSchemaResponse, SchemaVersion};
use highwater_registry::names::subject_of;
use highwater_schema::Schema;
use highwater_schema::framing::{self, Part, SchemaId};
use highwater_schema::source::{Format, Import};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tonic::Code;

/// The known schemas are dropped when they take more memory than this.
const CACHE_BYTES_MAX: usize = 128 << 20;
const UNKNOWN_ID_BYTES: usize = 512;
const UNKNOWN_FOR: Duration = Duration::from_secs(1);
const WARNINGS_MAX: u64 = 10;
const ATTEMPTS: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// An id with its schema, unless that cannot be parsed.
type FoundSchema = (i32, anyhow::Result<Schema>);

/// A key or a value as JSON.
pub(crate) struct Decoded {
    pub id: i32,
    pub json: String,
}

pub(crate) struct Decoder {
    access: ClusterAccess,
    client: SchemasClient,
    topic: String,
    /// `None` for an id that the registry lacks.
    known: BTreeMap<(Part, SchemaId), Option<FoundSchema>>,
    known_bytes: usize,
    /// The time at which the unknown ids are asked for again. A link may bring a schema later than its records.
    unknown_until: Instant,
    warnings: u64,
}

impl Decoder {
    pub(crate) async fn open(access: &ClusterAccess, topic: &str) -> anyhow::Result<Decoder> {
        let (client, topic) = (connect(access).await?, topic.to_string());
        Ok(Decoder {
            access: access.clone(),
            client,
            topic,
            known: BTreeMap::new(),
            known_bytes: 0,
            unknown_until: clock::now(),
            warnings: 0,
        })
    }

    /// Returns `None` if the bytes are to be printed as they are. Fails only if the registry cannot be asked.
    pub(crate) async fn decode(
        &mut self,
        part: Part,
        partition: usize,
        record: &ReceivedRecord,
    ) -> anyhow::Result<Option<Decoded>> {
        let Some(bytes) = (if part == Part::Key { &record.key } else { &record.value }) else { return Ok(None) };
        let headers = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        let Ok((id, payload)) = framing::split(part, bytes, headers) else { return Ok(None) };
        if matches!(self.known.get(&(part, id)), Some(None)) && clock::now() > self.unknown_until {
            self.known.retain(|_, found| found.is_some());
        }
        if !self.known.contains_key(&(part, id)) {
            self.learn(part, id).await?;
        }
        let problem = match &self.known[&(part, id)] {
            Some((number, Ok(schema))) => match schema.to_json(payload) {
                Ok(json) => return Ok(Some(Decoded { id: *number, json })),
                Err(flaw) => format!("does not fit schema {id}: {flaw}"),
            },
            Some((_, Err(error))) => format!("has schema {id}, which cannot be read: {error}"),
            // A number in a key begins with a zero too.
            None if part == Part::Key => return Ok(None),
            None => format!("names schema {id}, which the registry lacks"),
        };
        self.warnings += 1;
        if self.warnings <= WARNINGS_MAX {
            let more = if self.warnings == WARNINGS_MAX { "; further records get no warning" } else { "" };
            let (part, offset, problem) = (part.name(), record.offset, problem.replace('\n', " "));
            output::note(&format!("warning: the {part} at offset {offset} of partition {partition} {problem}{more}"));
        }
        Ok(None)
    }

    async fn learn(&mut self, part: Part, id: SchemaId) -> anyhow::Result<()> {
        let request = FindSchemaRequest { subject: subject_of(&self.topic, part), id: id.to_string(), version: None };
        let mut attempt = 1;
        let found = loop {
            match self.client.find(request.clone()).await {
                Ok(found) => break Some(parse(found.into_inner())),
                Err(status) if status.code() == Code::NotFound => break None,
                Err(status)
                    if attempt == ATTEMPTS
                        || matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) =>
                {
                    return Err(call_error(status).context(format!("cannot look up schema {id}")));
                }
                Err(_) => attempt += 1,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            if let Ok(client) = self.access.schemas().await {
                self.client = client;
            }
        };
        if self.known_bytes > CACHE_BYTES_MAX {
            (self.known, self.known_bytes) = Default::default();
        }
        let schema = found.as_ref().and_then(|(_, schema)| schema.as_ref().ok());
        self.known_bytes += schema.map_or(UNKNOWN_ID_BYTES, Schema::memory_bytes);
        if found.is_none() {
            self.unknown_until = clock::now() + UNKNOWN_FOR;
        }
        self.known.insert((part, id), found);
        Ok(())
    }
}

/// Writes keys or values with the latest schema of a subject.
pub(crate) struct Encoder {
    pub part: Part,
    subject: String,
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl Encoder {
    pub(crate) async fn open(
        access: &ClusterAccess,
        part: Part,
        subject: &str,
        message: Option<String>,
    ) -> anyhow::Result<Encoder> {
        let request = FindSchemaRequest { subject: subject.into(), ..FindSchemaRequest::default() };
        let found = connect(access).await?.find(request).await.map_err(call_error)?.into_inner();
        ensure!(
            !found.changes_records,
            "the schema of '{subject}' has rules that change records, such as encryption; only a serializer runs those"
        );
        let (id, schema) = parse(found);
        let schema = schema.with_context(|| format!("cannot read the schema of '{subject}'"))?;
        Ok(Encoder { part, subject: subject.into(), id, schema, message })
    }

    /// Replaces the record's JSON. A header with an id is dropped, because it would win over the id in front.
    pub(crate) fn encode(&self, record: &mut RecordToSend) -> anyhow::Result<()> {
        let Some(bytes) = (if self.part == Part::Key { &mut record.key } else { &mut record.value }) else {
            return Ok(());
        };
        let payload = self
            .schema
            .payload_of(&String::from_utf8(bytes.to_vec()).context("is not UTF-8")?, self.message.as_deref());
        let payload =
            payload.map_err(|flaw| anyhow!("the {} does not fit '{}': {flaw}", self.part.name(), self.subject))?;
        *bytes = Bytes::from(framing::with_id(self.id, &payload));
        record.headers.retain(|(name, _)| name != self.part.header().as_bytes());
        Ok(())
    }
}

async fn connect(access: &ClusterAccess) -> anyhow::Result<SchemasClient> {
    ensure!(!access.admin.is_empty(), "schemas come from the admin port; give its address with --admin");
    access.schemas().await
}

fn parse(found: FindSchemaResponse) -> FoundSchema {
    let SchemaVersion { id, format, text, .. } = found.schema.unwrap_or_default();
    let imports =
        Vec::from_iter(found.imports.into_iter().map(|import| Import { name: import.name, text: import.text }));
    let format = Format::parse(&format).with_context(|| format!("this release lacks the format {format}"));
    (id, format.and_then(|format| Ok(Schema::parse(format, &text, &imports)?)))
}

//! A schema as the REST API carries it, and as the image stores it.

use super::contract::{Metadata, RuleSet, or_default};
use super::error::{ErrorKind, Outcome, RegistryError};
use aws_lc_rs::digest::{SHA256, digest};
use highwater_budget::Piece;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::schemas::upload::{OLD_BODY_BYTES_MAX, WHOLE_BYTES_MAX};
use highwater_proto::metadata::{SchemaBody, SchemaLink, StoredSchema};
use highwater_schema::Schema;
use highwater_schema::source::Format;
use highwater_schema::spelling;
use md5::{Digest, Md5};
use prost::Message;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A stored text with its metadata and rules.
pub(crate) const BODY_BYTES_MAX: usize = 8 << 20;
/// A text with its indentation and comments, as a request or a file has it.
pub const SENT_BYTES_MAX: usize = 32 << 20;
/// Every node takes a request of this size.
pub const SENT_BYTES_MIN: usize = 4 << 20;
/// Space for the aliases of a stored schema.
const ALIASES_BYTES: usize = 256;
const ZSTD_LEVEL: i32 = 3;

/// The parts of a schema that an id stands for. Each is absent in JSON if it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Content {
    #[serde(rename = "schemaType", with = "format_name")]
    pub format: Format,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<RuleSet>,
    #[serde(rename = "schema", deserialize_with = "or_default")]
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// A schema with its place, as in requests and responses. Each leaves out the parts that do not apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    #[serde(flatten)]
    pub content: Content,
    #[serde(rename = "ts", skip_serializing_if = "Option::is_none")]
    pub registered_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

impl Entry {
    /// Returns the GUID that another registry has told, or else the one that follows from the content.
    pub fn copied_guid(&self) -> Uuid {
        self.guid.as_ref().and_then(|guid| guid.parse().ok()).unwrap_or_else(|| self.content.guid())
    }

    /// Returns the subject and the version.
    pub fn place(&self) -> (String, i32) {
        (self.subject.clone().unwrap_or_default(), self.version.unwrap_or(0))
    }
}

impl Content {
    /// Returns the MD5 that Confluent's clients compute too.
    pub fn guid(&self) -> Uuid {
        let mut contract = Vec::new();
        if let Some(metadata) = &self.metadata {
            contract.push(1);
            metadata.put_hashed(&mut contract);
        }
        if let Some(rules) = &self.rule_set {
            contract.push(1);
            rules.put_hashed(&mut contract);
        }
        guid_of(&self.text, &self.references, &contract)
    }

    /// Measures the text without its indentation and comments, with the metadata and the rules.
    pub(crate) fn compact_bytes(&self) -> usize {
        spelling::compact(self.format, &self.text).len() + json(&self.metadata).len() + json(&self.rule_set).len()
    }

    /// Returns the stored form without its aliases. Fails if the cluster cannot store it.
    pub(crate) fn pack(&self, guid: Uuid, image: &Image) -> Outcome<StoredSchema> {
        let body =
            SchemaBody { text: self.text.clone(), metadata: json(&self.metadata), rule_set: json(&self.rule_set) };
        let body = body.encode_to_vec();
        check_size(body.len().saturating_sub(16))?;
        let links = self.references.iter().map(|Reference { name, subject, version }| SchemaLink {
            name: name.clone(),
            subject: subject.clone(),
            version: *version,
        });
        let (format, references) = (self.format.name().to_string(), links.collect());
        let whole = StoredSchema { format, references, body, ..StoredSchema::default() };
        let packed = StoredSchema {
            guid: guid.as_bytes().into(),
            fingerprint: digest(&SHA256, &whole.encode_to_vec()).as_ref()[..16].into(),
            body_bytes: u32::try_from(whole.body.len()).unwrap_or(u32::MAX),
            body: zstd::bulk::compress(&whole.body, ZSTD_LEVEL).map_err(RegistryError::invalid_schema)?,
            ..whole
        };
        let bytes = packed.encoded_len() + ALIASES_BYTES;
        if bytes - packed.body.len() > WHOLE_BYTES_MAX {
            return Err(too_large("list of references", bytes - packed.body.len(), WHOLE_BYTES_MAX));
        }
        if bytes > WHOLE_BYTES_MAX || packed.body_bytes as usize > OLD_BODY_BYTES_MAX {
            image.require(Feature::LargeSchemas).map_err(|error| ErrorKind::TooLarge.because(error.to_string()))?;
        }
        Ok(packed)
    }

    /// Returns the GUIDs of the other forms by which a lookup finds the schema. `parsed` is absent if it cannot be read.
    pub(crate) fn aliases(&self, guid: Uuid, parsed: Option<&Schema>, is_copy: bool) -> Vec<Vec<u8>> {
        let printed = parsed.map(|parsed| plain_guid(parsed.text(), &self.references));
        let resolved = parsed.filter(|_| !self.references.is_empty()).and_then(Schema::resolved);
        let loose = parsed
            .filter(|_| is_copy)
            .and_then(|parsed| parsed.comparable().ok())
            .map(|text| loose_guid(&text, &self.references));
        let aliases = [
            Some(plain_guid(&self.text, &self.references)),
            printed,
            loose,
            resolved.map(|text| plain_guid(&text, &[])),
        ];
        let aliases =
            std::collections::BTreeSet::from_iter(aliases.into_iter().flatten().filter(|alias| *alias != guid));
        aliases.iter().map(|alias| alias.as_bytes().into()).collect()
    }

    pub(crate) fn unpack(stored: &StoredSchema) -> Outcome<Content> {
        let damaged = |reason: &dyn ToString| {
            RegistryError::invalid_schema(format!("its stored form is damaged: {}", reason.to_string()))
        };
        let capacity = (stored.body_bytes as usize).min(BODY_BYTES_MAX + 16);
        let body = zstd::bulk::decompress(&stored.body, capacity).map_err(|error| damaged(&error))?;
        let body = SchemaBody::decode(&body[..]).map_err(|error| damaged(&error))?;
        Ok(Content {
            format: Format::parse(&stored.format).ok_or_else(|| damaged(&"its format is unknown"))?,
            references: stored.references.iter().map(Reference::from).collect(),
            metadata: from_json(&body.metadata).map_err(|error| damaged(&error))?,
            rule_set: from_json(&body.rule_set).map_err(|error| damaged(&error))?,
            text: body.text,
        })
    }
}

impl From<&SchemaLink> for Reference {
    fn from(link: &SchemaLink) -> Reference {
        Reference { name: link.name.clone(), subject: link.subject.clone(), version: link.version }
    }
}

/// Returns the GUID of a text without metadata and rules.
pub(crate) fn plain_guid(text: &str, references: &[Reference]) -> Uuid {
    guid_of(text, references, &[])
}

/// Returns the alias under which a copied schema is found by its comparable text. Other registries rewrite the texts
/// that they store, and find them by the texts that their clients send.
pub(crate) fn loose_guid(comparable: &str, references: &[Reference]) -> Uuid {
    guid_of(comparable, references, b"normalized")
}

fn guid_of(text: &str, references: &[Reference], contract: &[u8]) -> Uuid {
    let mut hash = Md5::new_with_prefix(text);
    for Reference { name, subject, version } in references {
        [name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].iter().for_each(|bytes| hash.update(bytes));
    }
    Uuid::from_bytes(hash.chain_update(contract).finalize().into())
}

/// Returns the size of the largest request that this node takes.
pub fn sent_bytes_max() -> usize {
    Piece::Message.bytes_max().clamp(SENT_BYTES_MIN, SENT_BYTES_MAX)
}

pub(crate) fn check_size(bytes: usize) -> Outcome<()> {
    if bytes > BODY_BYTES_MAX { Err(too_large("schema", bytes, BODY_BYTES_MAX)) } else { Ok(()) }
}

pub(crate) fn too_large(noun: &str, bytes: usize, max: usize) -> RegistryError {
    let [bytes, max] = [bytes, max].map(|bytes| highwater_text::amounts::thousands(bytes as u64));
    ErrorKind::TooLarge.because(format!(
        "The {noun} has {bytes} bytes, and may have {max}. Split it into schemas that refer to each other."
    ))
}

/// Returns the JSON of a value, or the empty text for none.
pub(crate) fn json<T: Serialize>(value: &Option<T>) -> String {
    value.as_ref().and_then(|value| serde_json::to_string(value).ok()).unwrap_or_default()
}

pub(crate) fn from_json<T: serde::de::DeserializeOwned>(text: &str) -> serde_json::Result<Option<T>> {
    if text.is_empty() { Ok(None) } else { serde_json::from_str(text) }
}

mod format_name {
    use highwater_schema::source::Format;
    use serde::{Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(format: &Format, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(format.name())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Format, D::Error> {
        let name: String = crate::contract::or_default(from)?;
        let format = if name.is_empty() { Some(Format::Avro) } else { Format::parse(&name) };
        format.ok_or_else(|| de::Error::custom("schemaType must be AVRO, PROTOBUF or JSON"))
    }
}

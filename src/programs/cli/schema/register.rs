//! `highwater schema register` and `check`.

use crate::cluster_access::{SchemasClient, call_error};
use crate::options;
use crate::output::{self, Format};
use anyhow::{Context, ensure};
use clap::Args;
use highwater_proto::admin::{CheckSchemaResponse, RegisterSchemaRequest, SchemaReference, SchemaVersion};
use highwater_registry::content::{SENT_BYTES_MAX, SENT_BYTES_MIN};
use highwater_schema::json::Json;
use highwater_schema::source::Format as SchemaFormat;
use highwater_schema::spelling::compact;
use serde_json::json;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// A longer text is sent without its indentation and comments. Errors in a shorter one name its own lines.
const VERBATIM_BYTES_MAX: usize = SENT_BYTES_MIN / 4 * 3;

#[derive(Debug, Args)]
pub(super) struct Proposal {
    /// The subject, such as orders-value
    subject: String,
    /// The file with the schema; "-" is standard input
    #[arg(value_parser = options::path)]
    file: PathBuf,
    /// avro, protobuf or json [default: as the file's name or its text shows]
    #[arg(long, value_parser = format_named)]
    format: Option<SchemaFormat>,
    /// A schema that this one uses. NAME is a type in Avro, an imported file in Protobuf, and a $ref in JSON Schema.
    /// Without a version, the latest is meant
    #[arg(long = "reference", short = 'r', value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    references: Vec<SchemaReference>,
    /// A file with the version's metadata, as JSON of the REST API
    #[arg(long, value_name = "FILE", value_parser = options::path)]
    metadata: Option<PathBuf>,
    /// A file with the version's rule set, as JSON of the REST API
    #[arg(long, value_name = "FILE", value_parser = options::path)]
    rules: Option<PathBuf>,
    /// Sort the parts whose order has no meaning, so that equal schemas get one id
    #[arg(long)]
    normalize: bool,
}

pub(super) async fn register(proposal: Proposal, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let registered = client.register(proposal.request()?).await.map_err(call_error)?.into_inner();
    let SchemaVersion { subject, version, id, guid, .. } = registered.schema.unwrap_or_default();
    match format {
        Format::Json => output::json(
            &json!({ "subject": subject, "version": version, "id": id, "guid": guid, "new": registered.is_new }),
        ),
        Format::Table if registered.is_new => {
            output::line(format!("registered version {version} of {subject}, with id {id}"))
        }
        Format::Table => output::line(format!("{subject} has this schema already, as version {version} with id {id}")),
    }
}

pub(super) async fn check(proposal: Proposal, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let checked = client.check(proposal.request()?).await.map_err(call_error)?.into_inner();
    let CheckSchemaResponse { breaks, known_version, compatibility, is_new_subject } = checked;
    let subject = &proposal.subject;
    match known_version {
        _ if format == Format::Json => output::json(&json!({
            "subject": subject, "compatible": breaks.is_empty(), "breaks": breaks, "compatibility": compatibility,
            "known_version": known_version, "new_subject": is_new_subject,
        }))?,
        Some(version) => output::line(format!("{subject} has this schema already, as version {version}"))?,
        None if is_new_subject => {
            output::line(format!("the schema is valid; {subject} has no version to compare it with"))?
        }
        None if compatibility == "NONE" => {
            output::line(format!("the schema is valid; {subject} has the level NONE, so nothing was compared"))?
        }
        None if breaks.is_empty() => {
            output::line(format!("the schema is compatible with {subject} ({compatibility})"))?
        }
        None => breaks.iter().try_for_each(output::line)?,
    }
    ensure!(breaks.is_empty(), "the schema is not compatible with {subject} ({compatibility})");
    Ok(())
}

impl Proposal {
    fn request(&self) -> anyhow::Result<RegisterSchemaRequest> {
        let text = read_text(&self.file)?;
        let format = self.format.or_else(|| guess_format(&self.file, &text));
        let format = format.context("cannot tell the schema's format; give --format avro, protobuf or json")?;
        let optional =
            |path: &Option<PathBuf>| path.as_deref().map(read_text).transpose().map(Option::unwrap_or_default);
        let schema = SchemaVersion {
            subject: self.subject.clone(),
            format: format.name().into(),
            text: if text.len() > VERBATIM_BYTES_MAX { compact(format, &text).into_owned() } else { text },
            references: self.references.clone(),
            metadata: optional(&self.metadata)?,
            rule_set: optional(&self.rules)?,
            ..SchemaVersion::default()
        };
        Ok(RegisterSchemaRequest { schema: Some(schema), normalize: self.normalize })
    }
}

#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
fn read_text(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(SENT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    let done = if path == "-" {
        read(&mut io::stdin())
    } else {
        std::fs::File::open(path).and_then(|mut file| read(&mut file))
    };
    done.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(bytes.len() <= SENT_BYTES_MAX, "{} has more than {} MiB", path.display(), SENT_BYTES_MAX >> 20);
    Ok(highwater_config::properties::decode(&bytes))
}

/// Returns `None` for a text such as `{"type": "string"}`, which is a schema of two formats.
pub fn guess_format(path: &Path, text: &str) -> Option<SchemaFormat> {
    match path.extension().map(|ending| ending.to_string_lossy().to_lowercase()).as_deref() {
        Some("avsc") => return Some(SchemaFormat::Avro),
        Some("proto") => return Some(SchemaFormat::Protobuf),
        _ if !text.trim_start().starts_with(['{', '[', '"']) => {
            return text.contains(';').then_some(SchemaFormat::Protobuf);
        }
        _ => {}
    }
    let json = Json::parse(text).ok()?;
    match json.get("type").and_then(Json::as_text) {
        Some("record" | "enum" | "fixed" | "map") => Some(SchemaFormat::Avro),
        Some("object") => Some(SchemaFormat::Json),
        _ => ["$schema", "properties", "oneOf"].iter().find_map(|key| json.get(key)).map(|_| SchemaFormat::Json),
    }
}

fn format_named(name: &str) -> Result<SchemaFormat, String> {
    SchemaFormat::parse(name).ok_or_else(|| "give avro, protobuf or json".into())
}

fn reference(text: &str) -> Result<SchemaReference, String> {
    let (name, target) = text.split_once('=').ok_or("write it as NAME=SUBJECT, or as NAME=SUBJECT:VERSION")?;
    let with_version = target.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = with_version.unwrap_or((target, -1));
    Ok(SchemaReference { name: name.into(), subject: subject.into(), version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_follows_from_the_name_or_the_text_and_is_never_a_guess_between_two() {
        let guess = |name, text| guess_format(Path::new(name), text);
        assert_eq!(guess("ORDER.AVSC", r#""string""#), Some(SchemaFormat::Avro));
        assert_eq!(guess("order.json", r#"{"type":"record"}"#), Some(SchemaFormat::Avro));
        assert_eq!(guess("order.json", r#"{"type":"object"}"#), Some(SchemaFormat::Json));
        assert_eq!(guess("-", "message A { int32 a = 1; }"), Some(SchemaFormat::Protobuf));
        assert_eq!(guess("order.json", r#"{"type":"string"}"#), None);
    }

    #[test]
    fn a_reference_may_lie_in_a_context_and_may_lack_its_version() {
        let parts = |text| reference(text).map(|one| (one.subject, one.version));
        assert_eq!(parts("a.proto=:.eu:a:3"), Ok((":.eu:a".into(), 3)));
        assert_eq!(parts("a.proto=:.eu:a"), Ok((":.eu:a".into(), -1)));
    }
}

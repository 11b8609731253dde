//! Generated from `proto/highwater/metadata/v1/`.
#![allow(missing_docs, clippy::all, clippy::pedantic, reason = "generated code")]
tonic::include_proto!("highwater.metadata.v1");

impl From<schema_edit::Kind> for SchemaEdit {
    fn from(kind: schema_edit::Kind) -> SchemaEdit {
        SchemaEdit { kind: Some(kind) }
    }
}

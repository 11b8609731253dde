//! Generated from `proto/highwater/metadata/v1/metadata.proto`.
#![allow(missing_docs, clippy::all, clippy::pedantic, reason = "generated code")]
tonic::include_proto!("highwater.metadata.v1");

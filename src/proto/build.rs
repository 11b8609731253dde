//! Compiles `proto/` without protoc: protox reads the files, tonic-prost-build generates the code.

#![allow(clippy::disallowed_methods, reason = "the platform seam is the broker's, not the build's")]

use std::collections::BTreeSet;
use std::path::PathBuf;

const SOURCES: &str = "../../proto";
const FILES: &[&str] = &[
    "highwater/raft/v1/raft.proto",
    "highwater/cluster/v1/cluster.proto",
    "highwater/admin/v1/admin.proto",
    "highwater/admin/v1/balance.proto",
    "highwater/admin/v1/client_metrics.proto",
    "highwater/admin/v1/configs.proto",
    "highwater/admin/v1/doctor.proto",
    "highwater/admin/v1/mirrors.proto",
    "highwater/admin/v1/moves.proto",
    "highwater/admin/v1/records.proto",
    "highwater/admin/v1/tier.proto",
    "highwater/admin/v1/traffic.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={SOURCES}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let descriptors = protox::compile(FILES, [SOURCES])?;
    std::fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    let packages: BTreeSet<String> = descriptors.file.iter().map(|file| file.package().to_string()).collect();
    tonic_prost_build::configure().compile_fds(descriptors)?;
    for package in packages.iter().filter(|package| package.starts_with("highwater.")) {
        let path = out.join(format!("{package}.rs"));
        let code = with_native_async(&std::fs::read_to_string(&path)?).ok_or("tonic's traits have another form")?;
        std::fs::write(path, code)?;
    }
    Ok(())
}

/// Rewrites tonic's service traits so that plain `async fn` implements them.
///
/// `#[async_trait]` gives each method bounds of its own on lifetimes, which bypass the compiler's cache. Each method
/// then proves again that the whole node is `Send`, and that took half of the time of a type check.
fn with_native_async(code: &str) -> Option<String> {
    let code = code.replace("    #[async_trait]\n", "");
    // The methods of clients begin with `pub`.
    let mut pieces = code.split("\n        async fn ");
    let mut rewritten = pieces.next()?.to_string();
    for piece in pieces {
        let (signature, rest) = piece.split_once(';')?;
        let (head, output) = signature.split_once(") -> ")?;
        rewritten += &format!("\n        fn {head}) -> impl std::future::Future<Output = {output}> + Send;{rest}");
    }
    Some(rewritten)
}

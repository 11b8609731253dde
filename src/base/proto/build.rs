//! Compiles `proto/` without protoc: protox reads the files, tonic-prost-build generates the code.

#![allow(clippy::disallowed_methods, reason = "the platform seam is the broker's, not the build's")]

use std::path::PathBuf;

const SOURCES: &str = "../../../proto";
const PACKAGES: [&str; 4] = ["highwater.raft.v1", "highwater.cluster.v1", METADATA, ADMIN];
const METADATA: &str = "highwater.metadata.v1";
const ADMIN: &str = "highwater.admin.v1";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={SOURCES}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let mut files = Vec::new();
    for package in PACKAGES {
        for entry in std::fs::read_dir(PathBuf::from(SOURCES).join(package.replace('.', "/")))? {
            files.push(entry?.path());
        }
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, [SOURCES])?;
    std::fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    std::fs::write(out.join("admin_rpcs.rs"), admin_rpcs(&descriptors))?;
    // Equal metadata must have equal bytes on every node.
    tonic_prost_build::configure().btree_map(format!(".{METADATA}")).compile_fds(descriptors)?;
    for package in PACKAGES {
        let path = out.join(format!("{package}.rs"));
        let code = with_native_async(&std::fs::read_to_string(&path)?).ok_or("tonic's traits have another form")?;
        std::fs::write(path, code)?;
    }
    Ok(())
}

/// Writes a module for each admin service, with a constant for each method that does not stream.
fn admin_rpcs(descriptors: &prost_types::FileDescriptorSet) -> String {
    let mut code = String::new();
    for service in descriptors.file.iter().filter(|file| file.package() == ADMIN).flat_map(|file| &file.service) {
        code += &format!("pub mod {} {{\n", snake_case(service.name()));
        for method in service.method.iter().filter(|method| !method.server_streaming()) {
            let name = snake_case(method.name()).to_uppercase();
            let types = format!("{}, {}", method.input_type(), method.output_type());
            let types = types.replace(&format!(".{ADMIN}."), "crate::admin::");
            let path = format!("/{ADMIN}.{}/{}", service.name(), method.name());
            code += &format!("pub const {name}: &super::Rpc<{types}> = &super::Rpc::new({path:?});\n");
        }
        code += "}\n";
    }
    code
}

fn snake_case(name: &str) -> String {
    let separated =
        |(at, letter): (usize, char)| (at > 0 && letter.is_uppercase()).then_some('_').into_iter().chain([letter]);
    String::from_iter(name.char_indices().flat_map(separated)).to_lowercase()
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

//! A MinIO server on loopback, behind a proxy that makes it fail.

use super::proxy::Proxy;
use crate::support::ports::Ports;
use crate::support::process::Process;
use crate::support::{have, metrics, run, wait_for};
use highwater::platform::bucket::{BucketClient, BucketSettings, Location};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const URL: &str = "s3://records/cluster-a";
const KEY_ID: &str = "test-key";
pub const SECRET_KEY: &str = "secret-of-the-test";
pub const KMS_KEY_ID: &str = "key-of-the-test";

pub struct S3Server {
    pub proxy: Proxy,
    address: String,
    _process: Process,
    _directory: tempfile::TempDir,
    _ports: Ports,
}

impl S3Server {
    /// Returns `None` if MinIO is not installed.
    pub fn start() -> Option<S3Server> {
        let installed = Path::new(env!("CARGO_TARGET_TMPDIR")).join("minio/bin/minio");
        let program = installed.to_str().filter(|_| installed.exists()).unwrap_or("minio");
        if !have(program, &["--version"]) || !have("curl", &["--version"]) {
            return None;
        }
        let (ports, directory) = (Ports::reserve(), tempfile::tempdir().expect("a directory"));
        let (address, data) = (format!("127.0.0.1:{}", ports.first), directory.path().join("data"));
        std::fs::create_dir_all(data.join("records")).expect("the bucket");
        let mut command = Command::new(program);
        command.args(["server", "--quiet", "--address", &address]).arg(data).env("HOME", directory.path());
        command.envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", SECRET_KEY)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off"), ("MINIO_CALLHOME_ENABLE", "off")]);
        command.env("MINIO_KMS_SECRET_KEY", format!("{KMS_KEY_ID}:{}=", "A".repeat(43)));
        let mut process = Process::start("minio", command, directory.path().join("log"));
        wait_for("MinIO is ready", Duration::from_secs(120), || {
            process.assert_runs();
            metrics::get_at(&address, "/minio/health/cluster").filter(|(head, _)| head.starts_with("http/1.1 200"))
        });
        let proxy = Proxy::start(ports.first + 1, address.clone());
        Some(S3Server { proxy, address, _process: process, _directory: directory, _ports: ports })
    }

    /// Returns the broker configs with which nodes use the server through the proxy.
    pub fn settings(&self) -> Vec<String> {
        vec![
            format!("highwater.tier.url={URL}"),
            format!("highwater.tier.endpoint=http://{}", self.proxy.address),
            format!("highwater.tier.access.key.id={KEY_ID}"),
            format!("highwater.tier.secret.access.key={SECRET_KEY}"),
        ]
    }

    /// Sends a signed request with curl, past the proxy. Returns the response with its headers.
    pub fn curl(&self, service: &str, path: &str, more: &[&str]) -> String {
        let (url, login) = (format!("http://{}/{path}", self.address), format!("{KEY_ID}:{SECRET_KEY}"));
        let signature = format!("aws:amz:us-east-1:{service}");
        let arguments = ["-sSi", "--noproxy", "*", "--aws-sigv4", &signature, "--user", &login, &url];
        run("curl", &[&arguments[..], more].concat()).assert_ok("curl").stdout()
    }

    /// Runs `work` with a client that bypasses the proxy.
    pub fn with_client<T>(&self, work: impl AsyncFnOnce(&BucketClient) -> T) -> T {
        let settings = BucketSettings {
            location: Location::parse(URL).expect("a URL"),
            endpoint: format!("http://{}", self.address),
            region: String::new(),
            key_id: KEY_ID.to_string(),
            secret_key: SECRET_KEY.to_string(),
            credentials_file: String::new(),
            s3: Default::default(),
            timeout: Duration::from_secs(60),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(work(&BucketClient::open(&settings).expect("a client")))
    }

    /// Returns the names of the objects below a directory.
    pub fn objects(&self, directory: &str) -> Vec<String> {
        let listing = self.with_client(async |client| client.list(directory, None).await).expect("a listing");
        listing.into_iter().map(|object| object.name).collect()
    }
}

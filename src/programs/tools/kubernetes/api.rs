//! Calls the Kubernetes API server with the pod's service account.

use anyhow::{Context, anyhow, ensure};
use highwater_cli::security::files::read_text;
use highwater_platform::address::host_and_port;
use highwater_platform::http::{self, ApiCall};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Enough for a list of a thousand pods.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn namespace() -> anyhow::Result<String> {
    service_account("namespace")
}

pub(crate) fn get(path: &str) -> anyhow::Result<Value> {
    call("GET", path, None)
}

/// Returns the response. The body of a PATCH is a JSON merge patch.
pub(crate) fn call(method: &str, path: &str, body: Option<&Value>) -> anyhow::Result<Value> {
    let variable =
        |name: &str| std::env::var(name).map_err(|_| anyhow!("{name} is not set; this command works only in a pod"));
    let server = host_and_port(&variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    let url = format!("https://{server}/{path}");
    // The kubelet renews the token, so read it each time.
    let (ca, token) = (service_account("ca.crt")?, service_account("token")?);
    let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let body = body.map(|body| (content_type, body.to_string()));
    let call = ApiCall { method, url: &url, ca_pem: ca.as_bytes(), token: &token, body };
    let (status, response) = http::call_api(call, RESPONSE_BYTES_MAX, TIMEOUT)
        .with_context(|| format!("cannot {method} {path} at the Kubernetes API server"))?;
    let response: Value =
        serde_json::from_slice(&response).with_context(|| format!("{url} sent status {status} and no JSON"))?;
    let message = response["message"].as_str().unwrap_or_default();
    ensure!((200..300).contains(&status), "the Kubernetes API server refused {method} {path} with {status}: {message}");
    Ok(response)
}

fn service_account(file: &str) -> anyhow::Result<String> {
    Ok(read_text(&Path::new(SERVICE_ACCOUNT).join(file))?.trim().to_string())
}

//! Gets OAuth tokens for a client: from a token endpoint by the grant `client_credentials` (RFC 6749, 4.4), or from a
//! file that another program renews. No error quotes the URL, a secret or a token.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use highwater_platform::tls::pem::PemFile;
use highwater_platform::{clock, disk, http, threads};
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: u64 = 256 << 10;
/// The least time between two requests, however many logins fail.
const REQUEST_SPACING: Duration = Duration::from_secs(1);
/// For a token that names no end.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(120);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);

/// There is no `Debug`, because the settings hold a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenEndpoint {
    /// Begins with `https://`, `http://` or `file:`.
    pub url: String,
    pub client_id: String,
    pub client_secret: String,
    pub scope: Option<String>,
    /// The CAs of the endpoint. `None` stands for the system's.
    pub trusted: Option<PemFile>,
    /// SASL extensions for the broker (KIP-342), each as `key=value`.
    pub extensions: Vec<String>,
}

/// An endpoint with its last token. Clones share the token.
#[derive(Clone)]
pub struct TokenSource {
    pub endpoint: Arc<TokenEndpoint>,
    /// Held during a request, so that logins at the same time share one token.
    last: Arc<tokio::sync::Mutex<LastRequest>>,
}

#[derive(Default)]
struct LastRequest {
    ended_at: Option<Instant>,
    token: Option<Token>,
    failure: String,
}

struct Token {
    text: String,
    renew_at: Instant,
    expires_at: Instant,
}

impl TokenSource {
    pub(crate) fn new(endpoint: TokenEndpoint) -> TokenSource {
        TokenSource { endpoint: Arc::new(endpoint), last: Arc::default() }
    }

    /// Returns a token, and gets a new one after half of its lifetime. While the endpoint fails, the old token serves
    /// until it expires.
    pub async fn token(&self) -> Result<String, String> {
        let mut last = self.last.lock().await;
        let now = clock::now();
        let is_due = last.token.as_ref().is_none_or(|token| token.renew_at <= now);
        if is_due && last.ended_at.is_none_or(|at| at + REQUEST_SPACING <= now) {
            let endpoint = self.endpoint.clone();
            match threads::spawn_blocking(move || endpoint.fetch()).await.unwrap_or_else(|e| Err(e.to_string())) {
                Ok(token) => (last.token, last.failure) = (Some(token), "the newest token has expired".into()),
                Err(failure) => last.failure = failure,
            }
            last.ended_at = Some(clock::now());
        }
        let valid = last.token.as_ref().filter(|token| clock::now() < token.expires_at);
        valid.map(|token| token.text.clone()).ok_or_else(|| last.failure.clone())
    }

    /// Lets the next login get a new token, because a broker has refused the present one.
    pub async fn note_refusal(&self) {
        if let Some(token) = &mut self.last.lock().await.token {
            token.renew_at = clock::now();
        }
    }
}

impl TokenEndpoint {
    /// Blocks.
    fn fetch(&self) -> Result<Token, String> {
        let began = clock::now();
        let (text, stated_seconds) = match self.url.strip_prefix("file:") {
            Some(path) => (read_token(Path::new(path.strip_prefix("//").unwrap_or(path)))?, None),
            None => self.request()?,
        };
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the token is empty, or has characters that no token has".into());
        }
        let lifetime = stated_seconds.or_else(|| seconds_left(&text)).map_or(LIFETIME_DEFAULT, Duration::from_secs);
        let lifetime = lifetime.min(LIFETIME_MAX);
        Ok(Token { text, renew_at: began + lifetime / 2, expires_at: began + lifetime })
    }

    /// Returns a token, and its lifetime in seconds if the endpoint states one.
    fn request(&self) -> Result<(String, Option<u64>), String> {
        let basic = format!("Basic {}", STANDARD.encode(format!("{}:{}", self.client_id, self.client_secret)));
        let scope = self.scope.as_ref().map(|scope| format!("&scope={}", form_encoded(scope))).unwrap_or_default();
        let roots = self.trusted.as_ref().map(PemFile::certificates).transpose().map_err(|error| error.to_string())?;
        let form = format!("grant_type=client_credentials{scope}");
        let (status, body) = http::post_form(&self.url, roots, &basic, &form, RESPONSE_BYTES_MAX, TIMEOUT)
            .map_err(|error| format!("cannot reach the token endpoint: {error}"))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status != 200 {
            // Other fields may repeat the request's secret.
            let known = ["invalid_request", "invalid_client", "invalid_scope", "unauthorized_client", "access_denied"];
            let code = body["error"].as_str().filter(|code| known.contains(code));
            return Err(format!(
                "the token endpoint responded with status {status}{}; check its URL, the client id, the secret and the \
                 scope",
                code.map(|code| format!(" ({code})")).unwrap_or_default()
            ));
        }
        let token = body["access_token"].as_str().ok_or("the token endpoint's response has no access_token")?;
        let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        Ok((token.into(), seconds.filter(|seconds| *seconds > 0)))
    }
}

fn read_token(path: &Path) -> Result<String, String> {
    let failed = |reason: String| format!("cannot read the token in {}: {reason}", path.display());
    if disk::len(path).map_err(|error| failed(error.to_string()))? > RESPONSE_BYTES_MAX {
        return Err(failed("the file is too large".into()));
    }
    let bytes = disk::read_file(path).map_err(|error| failed(error.to_string()))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).trim().to_string())
}

/// Reads the claim `exp` of a JSON Web Token.
pub(crate) fn seconds_left(token: &str) -> Option<u64> {
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    Some(claims["exp"].as_u64()?.saturating_sub(clock::wall_ms().unsigned_abs() / 1_000))
}

pub(crate) fn form_encoded(text: &str) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._*".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encoded).collect()
}

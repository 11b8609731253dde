//! Reads the keys `oauth_…` that describe a token endpoint. Errors never quote a value, because it may be a secret.

use crate::sasl::token_endpoint::TokenEndpoint;
use anyhow::ensure;
use highwater_platform::tls::pem::PemFile;
use std::collections::BTreeMap;

pub(crate) const URL: &str = "oauth_token_url";
pub(crate) const CLIENT_ID: &str = "oauth_client_id";
pub(crate) const CLIENT_SECRET: &str = "oauth_client_secret";
pub(crate) const SCOPE: &str = "oauth_scope";
pub(crate) const EXTENSIONS: &str = "oauth_extensions";
pub(crate) const CA: &str = "oauth_ca";

/// Returns `None` if the settings name no endpoint. `trusted` holds the endpoint's CAs.
pub(crate) fn endpoint(
    values: &BTreeMap<String, String>,
    trusted: Option<PemFile>,
) -> anyhow::Result<Option<TokenEndpoint>> {
    let get = |key: &str| values.get(key).cloned();
    let Some(url) = get(URL) else {
        let stray = [CLIENT_ID, CLIENT_SECRET, SCOPE, EXTENSIONS, CA].into_iter().find(|key| values.contains_key(*key));
        ensure!(stray.is_none(), "`{}` needs `{URL}`", stray.unwrap_or_default());
        return Ok(None);
    };
    let (client_id, client_secret) = (get(CLIENT_ID).unwrap_or_default(), get(CLIENT_SECRET).unwrap_or_default());
    if !url.starts_with("file:") {
        let is_http = ["https://", "http://"].iter().any(|scheme| url.starts_with(scheme));
        ensure!(
            is_http && url.parse::<ureq::http::Uri>().is_ok(),
            "the token endpoint must be a URL that begins with https://, http:// or file:"
        );
        ensure!(!client_id.is_empty() && !client_secret.is_empty(), "a token endpoint needs a client id and a secret");
    }
    let listed = get(EXTENSIONS).unwrap_or_default();
    let extensions = Vec::from_iter(listed.split(',').map(str::trim).filter(|one| !one.is_empty()).map(String::from));
    ensure!(
        extensions.iter().all(|extension| is_extension(extension)),
        "write the OAuth extensions as key=value,key=value; a key has only letters, and is not `auth`"
    );
    Ok(Some(TokenEndpoint { url, client_id, client_secret, scope: get(SCOPE), trusted, extensions }))
}

fn is_extension(text: &str) -> bool {
    text.split_once('=').is_some_and(|(key, value)| {
        let is_key = !["", "auth"].contains(&key) && key.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_key && !value.is_empty() && value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
    })
}

//! Keeps a visitor's admin token in a cookie. The nodes store no session, so any of them can serve the next request,
//! and a revoked token ends the visit at once.

use axum::http::{HeaderMap, HeaderValue, header};

/// The prefix makes browsers refuse the cookie from plain HTTP and from other hosts.
const COOKIE: &str = "__Host-highwater";
/// `Lax` keeps the visitor signed in behind a link from another site. The guard refuses that site's other requests.
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Lax";
const LIFETIME_S: u32 = 12 * 60 * 60;

pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| std::str::from_utf8(value.as_bytes()).ok());
    cookies.flat_map(|list| list.split(';')).find_map(|cookie| cookie.trim().strip_prefix(COOKIE)?.strip_prefix('='))
}

/// Returns the `Set-Cookie` header that keeps the token; `None` if a cookie cannot hold it.
pub(crate) fn begin(token: &str) -> Option<HeaderValue> {
    let fits = token.bytes().all(|byte| byte.is_ascii_graphic() && !b"\",;\\".contains(&byte));
    fits.then(|| format!("{COOKIE}={token}; Max-Age={LIFETIME_S}; {ATTRIBUTES}").try_into().ok())?
}

/// Returns the `Set-Cookie` header that removes the token.
pub(crate) fn end() -> Option<HeaderValue> {
    format!("{COOKIE}=; Max-Age=0; {ATTRIBUTES}").try_into().ok()
}

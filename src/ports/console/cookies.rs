//! The console's cookies: an admin token, a sealed session, or the sealed secrets of a sign-on that has begun.
//!
//! The nodes store no session, so any of them can serve the next request.

use axum::http::{HeaderMap, header};
use axum::response::Response;
use highwater_admin::gate::sign_in::SIGN_ON_TIMEOUT;

/// The prefix makes browsers refuse a cookie from plain HTTP and from other hosts.
const TOKEN: &str = "__Host-highwater";
/// A session with hundreds of groups goes on in a second cookie.
const SESSION: [&str; 2] = ["__Host-highwater-session", "__Host-highwater-session-2"];
/// The name goes on with the beginning of the sign-on's state, so that several tabs can sign on at once.
const SIGN_ON: &str = "__Host-highwater-sign-on-";
/// `Lax` keeps the visitor signed in behind a link from another site. The guard refuses that site's other requests.
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Lax";
const TOKEN_LIFETIME_S: u64 = 12 * 60 * 60;
/// The cookie outlasts its session, so that the node knows to send the browser to the issuer again.
const SESSION_LIFETIME_S: u64 = 2 * 24 * 60 * 60;
/// Browsers keep 4,096 bytes of a cookie, with its name and attributes.
const VALUE_BYTES_MAX: usize = 3_900;
const SIGN_ONS_MAX: usize = 6;

/// The values of the headers `Set-Cookie` for one response.
#[derive(Default)]
pub(crate) struct CookieChanges(Vec<String>);

pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    find(headers, TOKEN)
}

pub(crate) fn session(headers: &HeaderMap) -> Option<String> {
    Some([find(headers, SESSION[0])?, find(headers, SESSION[1]).unwrap_or_default()].concat())
}

pub(crate) fn sign_on<'a>(headers: &'a HeaderMap, state: &str) -> Option<&'a str> {
    find(headers, &sign_on_name(state))
}

impl CookieChanges {
    /// Removes the token and the session.
    pub(crate) fn sign_out() -> CookieChanges {
        CookieChanges::default().remove(TOKEN).remove(SESSION[0]).remove(SESSION[1])
    }

    /// Returns `None` if a cookie cannot hold the token.
    pub(crate) fn keep_token(token: &str) -> Option<CookieChanges> {
        let fits = token.bytes().all(|byte| byte.is_ascii_graphic() && !b"\",;\\".contains(&byte));
        fits.then(|| CookieChanges::default().set(TOKEN, token, TOKEN_LIFETIME_S).remove(SESSION[0]).remove(SESSION[1]))
    }

    pub(crate) fn keep_session(sealed: &str) -> CookieChanges {
        let (first, second) = sealed.split_at(sealed.floor_char_boundary(VALUE_BYTES_MAX));
        let changes = CookieChanges::default().set(SESSION[0], first, SESSION_LIFETIME_S).remove(TOKEN);
        changes.set(SESSION[1], second, if second.is_empty() { 0 } else { SESSION_LIFETIME_S })
    }

    /// Also removes the oldest abandoned sign-ons, or they would make every request too large.
    pub(crate) fn begin_sign_on(headers: &HeaderMap, state: &str, sealed: &str) -> CookieChanges {
        let open = Vec::from_iter(all(headers).map(|(name, _)| name).filter(|name| name.starts_with(SIGN_ON)));
        let changes = CookieChanges::default().set(&sign_on_name(state), sealed, SIGN_ON_TIMEOUT.as_secs());
        open.into_iter().rev().skip(SIGN_ONS_MAX - 1).fold(changes, CookieChanges::remove)
    }

    pub(crate) fn end_sign_on(self, state: &str) -> CookieChanges {
        self.remove(&sign_on_name(state))
    }

    pub(crate) fn add_to(self, mut response: Response) -> Response {
        for value in self.0.into_iter().filter_map(|text| text.try_into().ok()) {
            response.headers_mut().append(header::SET_COOKIE, value);
        }
        response
    }

    fn set(mut self, name: &str, value: &str, lifetime_s: u64) -> CookieChanges {
        self.0.push(format!("{name}={value}; Max-Age={lifetime_s}; {ATTRIBUTES}"));
        self
    }

    fn remove(self, name: &str) -> CookieChanges {
        self.set(name, "", 0)
    }
}

fn sign_on_name(state: &str) -> String {
    SIGN_ON.chars().chain(state.chars().filter(char::is_ascii_alphanumeric).take(8)).collect()
}

fn find<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    all(headers).find(|(name, _)| *name == wanted).map(|(_, value)| value)
}

fn all(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lists = headers.get_all(header::COOKIE).iter().filter_map(|value| str::from_utf8(value.as_bytes()).ok());
    lists.flat_map(|list| list.split(';')).filter_map(|cookie| cookie.trim().split_once('='))
}

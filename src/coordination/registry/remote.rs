//! Reads and writes another registry through its REST API. Every call blocks. No error quotes a secret.

use super::content::Entry;
use super::copy::Copied;
use super::names::{ALL_CONTEXTS, context_named, context_of, is_context, qualified};
use super::settings::{Config, Mode};
use super::skipped::{SETTINGS, Skipped};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_budget::Piece;
use highwater_config::properties;
use highwater_platform::disk;
use highwater_platform::http::{Session, SessionTls};
use highwater_text::escape::escaped;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use url::Url;

const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Bounds of the state that is held of another registry.
const TEXT_BYTES_MAX: usize = 1 << 30;
const ITEMS_MAX: usize = 2_000_000;
/// The memory that counts for a version that cannot be read.
pub const UNREADABLE_BYTES: usize = 2_048;
const PAGE_MAX: usize = 1_000;
/// A page has room for schemas of this size.
const PAGE_ITEM_BYTES: usize = 256 << 10;
const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Attempts for a read that fails with 429 or a status from 500 on.
const ATTEMPTS: u32 = 3;

pub struct Remote {
    /// Without credentials and without a slash at its end.
    pub url: String,
    authorization: Option<String>,
    session: Session,
}

/// A response with an error, or the lack of one.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RemoteError {
    /// 0 if there was no response.
    pub status: u16,
    pub message: String,
}

impl RemoteError {
    /// Tells whether the registry works, but cannot send or take this one schema or config.
    pub fn concerns_one_item(&self) -> bool {
        matches!(self.status, 200 | 413 | 422 | 500)
    }
}

/// Reports the step, and how much of it is done. An error ends the read.
pub type Progress<'a> = &'a mut dyn FnMut(&'static str, usize, usize) -> Result<(), RemoteError>;

impl Remote {
    /// `credentials` is a file with the properties of Confluent's clients. The URL may hold a user and a password
    /// instead.
    pub fn open(url: &str, credentials: Option<&Path>) -> Result<Remote, String> {
        let invalid = || "the registry's URL must begin with http:// or https://, and have no query".to_string();
        let mut parsed = Url::parse(url.trim()).map_err(|_| invalid())?;
        if !matches!(parsed.scheme(), "http" | "https") || parsed.query().is_some() || parsed.fragment().is_some() {
            return Err(invalid());
        }
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let in_url = parsed.password().map(|password| format!("{}:{}", decoded(parsed.username()), decoded(password)));
        parsed.set_password(None).and_then(|()| parsed.set_username("")).map_err(|()| invalid())?;
        let url = parsed.as_str().trim_end_matches('/').to_string();

        let file = credentials.map(|path| CredentialsFile::read(path, &url)).transpose()?.unwrap_or_default();
        let basic =
            in_url.or_else(|| file.get("basic.auth.user.info")).map(|pair| format!("Basic {}", STANDARD.encode(pair)));
        let authorization = basic.or_else(|| file.get("bearer.auth.token").map(|token| format!("Bearer {token}")));
        let identity = file.pem("ssl.certificate.location")?.zip(file.pem("ssl.key.location")?);
        let tls = SessionTls { ca: file.pem("ssl.ca.location")?, identity };
        let session =
            Session::new(url.starts_with("https:").then_some(tls), TIMEOUT).map_err(|error| error.to_string())?;
        Ok(Remote { url, authorization, session })
    }

    /// Reads all contexts, with their deleted versions. With the settings, it takes three calls for each subject.
    pub fn read_all(&self, with_settings: bool, progress: Progress<'_>) -> Result<Copied, RemoteError> {
        let listed: Vec<String> = self.optional("/contexts")?.unwrap_or_default();
        let contexts = BTreeSet::from_iter(listed.iter().map(|label| context_named(label)).chain([String::new()]));
        let (mut copied, mut subjects) =
            (Copied { has_all_settings: with_settings, ..Copied::default() }, BTreeSet::new());
        let mut room = text_bytes_max();
        for context in contexts.iter().filter(|context| *context != ALL_CONTEXTS) {
            let prefix =
                if context.is_empty() { String::new() } else { format!("&subjectPrefix={}", encoded(context)) };
            self.pages(&format!("/subjects?deleted=true{prefix}"), |name: String| {
                Ok(subjects.insert(qualified("", &name)))
            })?;
            match self.read_listed(&prefix, &mut copied, &mut room, progress) {
                // Some registries lack this list, or fail on a large one.
                Err(error) if matches!(error.status, 400 | 404 | 405 | 422 | 500 | 501) => {
                    copied.versions.retain(|(subject, _), _| context_of(subject) != context);
                }
                listed => listed?,
            }
        }
        for (done, subject) in subjects.iter().enumerate() {
            if with_settings
                || copied.versions.range((subject.clone(), 0)..=(subject.clone(), i32::MAX)).next().is_none()
            {
                progress("reading subjects", done, subjects.len())?;
                self.read_subject(subject, &mut copied, &mut room)?;
            }
        }
        // Only Highwater has this route. After a promotion or a restore, its next id lies far above those that it
        // lists.
        let next_id = self.get::<Value>("/v1/metadata/next-id").map(|told| told["nextId"].as_i64());
        match next_id {
            Ok(Some(next)) => copied.highest_id = copied.highest_id.max(i32::try_from(next - 1).unwrap_or(i32::MAX)),
            Err(error) if error.status == 0 || error.status == 503 => return Err(error),
            _ => {}
        }
        let scopes = Vec::from_iter(
            contexts.iter().map(String::as_str).chain([ALL_CONTEXTS]).chain(subjects.iter().map(String::as_str)),
        );
        for (done, scope) in scopes.iter().enumerate().filter(|_| with_settings) {
            progress("reading configs and modes", done, scopes.len())?;
            match self.config(scope) {
                Err(error) if error.concerns_one_item() => {
                    copied.add_unreadable(Skipped::new((scope.to_string(), SETTINGS), error));
                }
                config => copied.configs.extend(config?.map(|config| (scope.to_string(), config))),
            }
            // Karapace tells the mode in force also for a subject that has none of its own.
            let inherited = copied.modes.get(context_of(scope)).copied().unwrap_or(Mode::ReadWrite);
            let mode = self
                .mode(scope)?
                .filter(|mode| is_context(scope) || (*mode, inherited) != (Mode::ReadWrite, Mode::ReadWrite));
            copied.modes.extend(mode.map(|mode| (scope.to_string(), mode)));
        }
        Ok(copied)
    }

    /// Returns the scope's own config.
    pub fn config(&self, scope: &str) -> Result<Option<Config>, RemoteError> {
        Ok(self.optional(&scoped("/config", scope))?.filter(|config| *config != Config::default()))
    }

    pub fn mode(&self, scope: &str) -> Result<Option<Mode>, RemoteError> {
        let response: Option<Value> = self.optional(&scoped("/mode", scope))?;
        Ok(response.and_then(|response| Mode::parse(response["mode"].as_str()?).ok()))
    }

    /// `None` removes the scope's own mode.
    pub fn set_mode(&self, scope: &str, mode: Option<Mode>) -> Result<(), RemoteError> {
        let (path, body) = (scoped("/mode", scope), mode.map(|mode| serde_json::json!({ "mode": mode.name() })));
        let (method, path) = if mode.is_some() { ("PUT", path + "?force=true") } else { ("DELETE", path) };
        self.call::<Value>(method, &path, body).map(drop)
    }

    pub fn set_config(&self, scope: &str, config: &Config) -> Result<(), RemoteError> {
        self.call::<Value>("PUT", &scoped("/config", scope), Some(config.as_request())).map(drop)
    }

    /// Registers a version with its id. The subject must be in import mode.
    pub fn import(&self, subject: &str, entry: &Entry) -> Result<(), RemoteError> {
        let body = Entry { id: entry.id, version: entry.version, content: entry.content.clone(), ..Entry::default() };
        self.call::<Value>("POST", &format!("/subjects/{}/versions", encoded(subject)), Some(serde_json::json!(body)))
            .map(drop)
    }

    pub fn delete_softly(&self, subject: &str, version: i32) -> Result<(), RemoteError> {
        self.call::<Value>("DELETE", &format!("/subjects/{}/versions/{version}", encoded(subject)), None).map(drop)
    }

    /// Not every registry marks deleted versions, and Karapace takes the parameter `deleted` for its opposite. Then the
    /// deleted versions are those that only one of the two lists has.
    fn read_listed(
        &self,
        prefix: &str,
        copied: &mut Copied,
        room: &mut usize,
        progress: Progress<'_>,
    ) -> Result<(), RemoteError> {
        let (mut has_marks, mut lists) = (true, [BTreeSet::new(), BTreeSet::new()]);
        for (list, deleted) in lists.iter_mut().zip([true, false]) {
            self.pages(&format!("/schemas?deleted={deleted}{prefix}"), |entry: Value| {
                has_marks &= entry["deleted"].is_boolean();
                progress("reading schemas", copied.versions.len(), 0)?;
                let version = entry["version"].as_i64().and_then(|version| i32::try_from(version).ok());
                let Some(place) = entry["subject"].as_str().map(|subject| qualified("", subject)).zip(version) else {
                    return Ok(false);
                };
                add_within(copied, &place, entry, room)?;
                Ok(list.insert(place))
            })?;
            if has_marks && !list.is_empty() {
                return Ok(());
            }
        }
        for place in lists[0].union(&lists[1]) {
            let is_deleted = !lists.iter().all(|list| list.contains(place));
            copied.versions.entry(place.clone()).and_modify(|entry| entry.deleted = Some(is_deleted));
        }
        Ok(())
    }

    /// Reads the versions of a subject that the list of all schemas has left out.
    fn read_subject(&self, subject: &str, copied: &mut Copied, room: &mut usize) -> Result<(), RemoteError> {
        let path = format!("/subjects/{}/versions", encoded(subject));
        let mut all: Vec<i32> = self.optional(&format!("{path}?deleted=true"))?.unwrap_or_default();
        let is_read = |place| copied.versions.contains_key(&place) || copied.unreadable.contains_key(&place);
        all.retain(|version| !is_read((subject.to_string(), *version)));
        if all.is_empty() {
            return Ok(());
        }
        let live: BTreeSet<i32> = self.optional(&path)?.unwrap_or_default();
        for version in all {
            let place = (subject.to_string(), version);
            match self.get(&format!("{path}/{version}?deleted=true")) {
                Err(error) if error.concerns_one_item() => _ = copied.add_unreadable(Skipped::new(place, error)),
                entry => {
                    add_within(copied, &place, entry?, room)?;
                    copied.versions.entry(place).and_modify(|entry| entry.deleted = Some(!live.contains(&version)));
                }
            }
        }
        Ok(())
    }

    /// Reads pages until one brings nothing new, because some registries ignore `offset`. `take` tells what is new.
    fn pages<T: DeserializeOwned>(
        &self,
        path: &str,
        mut take: impl FnMut(T) -> Result<bool, RemoteError>,
    ) -> Result<(), RemoteError> {
        let (mut offset, limit) = (0, PAGE_MAX.min(text_bytes_max() / PAGE_ITEM_BYTES));
        while offset < ITEMS_MAX {
            let page: Vec<T> = self.get(&format!("{path}&offset={offset}&limit={limit}"))?;
            offset += page.len();
            if !page.into_iter().try_fold(false, |has_news, item| take(item).map(|is_new| has_news || is_new))? {
                return Ok(());
            }
        }
        Err(too_much())
    }

    /// Returns `None` if the registry lacks the thing, or the whole feature.
    fn optional<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, RemoteError> {
        match self.get(path) {
            Err(error) if matches!(error.status, 404 | 405 | 422 | 501) => Ok(None),
            found => found.map(Some),
        }
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RemoteError> {
        let mut attempt = 1;
        loop {
            match self.call("GET", path, None) {
                Err(error) if matches!(error.status, 429 | 502..=504) && attempt < ATTEMPTS => attempt += 1,
                outcome => return outcome,
            }
            highwater_platform::threads::sleep(Duration::from_secs(attempt.into()) / 2);
        }
    }

    fn call<T: DeserializeOwned>(&self, method: &str, path: &str, body: Option<Value>) -> Result<T, RemoteError> {
        let (url, body) = (&self.url, body.map(|body| (CONTENT_TYPE, body.to_string())));
        let failed = |status, reason: String| RemoteError {
            status,
            message: format!("the registry at {url} {}", escaped(&reason)),
        };
        let bytes_max = RESPONSE_BYTES_MAX.min(text_bytes_max()) as u64;
        let sent = self.session.call(method, &format!("{url}{path}"), self.authorization.as_deref(), body, bytes_max);
        let (status, body) = sent.map_err(|error| failed(0, format!("does not respond: {error}")))?;
        let (route, body) =
            (path.split('?').next().unwrap_or_default(), body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&body));
        if status != 200 {
            let error: Value = serde_json::from_slice(body).unwrap_or_default();
            let said =
                error["message"].as_str().filter(|_| error["error_code"].is_number()).unwrap_or(if method == "GET" {
                    "it may be no schema registry"
                } else {
                    "it may lack the mode IMPORT"
                });
            let advice = if matches!(status, 401 | 403) { "; check the credentials" } else { "" };
            return Err(failed(status, format!("refuses {method} {route} with status {status}: {said:.400}{advice}")));
        }
        serde_json::from_slice(body).map_err(|error| {
            failed(status, format!("sends an unexpected response to {method} {route}, at column {}", error.column()))
        })
    }
}

/// Returns how many bytes of another registry's versions may be held.
pub fn text_bytes_max() -> usize {
    TEXT_BYTES_MAX.min(Piece::RemoteSchemas.bytes_max())
}

/// Adds a version, and takes the bytes of a new one from `room`.
fn add_within(copied: &mut Copied, place: &(String, i32), entry: Value, room: &mut usize) -> Result<(), RemoteError> {
    let is_new = !copied.versions.contains_key(place) && !copied.unreadable.contains_key(place);
    copied.add_json(place.clone(), entry);
    let held =
        copied.versions.get(place).map_or(UNREADABLE_BYTES, |entry| size_of::<Entry>() + entry.content.text.len());
    *room = room.checked_sub(if is_new { held } else { 0 }).ok_or_else(too_much)?;
    Ok(())
}

fn too_much() -> RemoteError {
    RemoteError {
        status: 0,
        message: "the other registry holds more than can be copied; a link takes an eighth of a node's memory at most"
            .into(),
    }
}

fn encoded(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

fn scoped(path: &str, scope: &str) -> String {
    if scope.is_empty() { path.to_string() } else { format!("{path}/{}", encoded(scope)) }
}

/// The keys of a file that concern a registry. Each may have `schema.registry.` in front, and those for TLS must.
#[derive(Default)]
struct CredentialsFile<'a> {
    path: Option<&'a Path>,
    properties: Vec<properties::Property>,
}

impl<'a> CredentialsFile<'a> {
    fn read(path: &'a Path, url: &str) -> Result<CredentialsFile<'a>, String> {
        let text = properties::decode(&read(path)?);
        let properties = properties::parse(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        let file = CredentialsFile { path: Some(path), properties };
        let names_url =
            |list: String| list.split(',').any(|listed| listed.trim().trim_end_matches('/').eq_ignore_ascii_case(url));
        let has_secret = ["basic.auth.user.info", "bearer.auth.token"].iter().any(|key| file.get(key).is_some());
        // Otherwise a link to a server of the caller's choice would send it the password.
        if has_secret && !file.get("schema.registry.url").is_some_and(names_url) {
            return Err(format!(
                "{} has credentials, so it must name their registry: schema.registry.url={url}",
                path.display()
            ));
        }
        Ok(file)
    }

    fn get(&self, key: &str) -> Option<String> {
        let is_meant =
            |own: &str| own.strip_prefix("schema.registry.") == Some(key) || (own == key && !key.starts_with("ssl."));
        let found = self.properties.iter().rev().find(|property| is_meant(property.key.trim()));
        found.map(|property| property.value.trim().to_string()).filter(|value| !value.is_empty())
    }

    /// A relative path begins at the file's own directory.
    fn pem(&self, key: &str) -> Result<Option<Vec<u8>>, String> {
        let directory = self.path.and_then(Path::parent).unwrap_or(Path::new(""));
        self.get(key).map(|name| read(&directory.join(name))).transpose()
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    const FILE_BYTES_MAX: u64 = 1 << 20;
    let failed = |reason: &dyn ToString| format!("cannot read {}: {}", path.display(), reason.to_string());
    if disk::len(path).map_err(|error| failed(&error))? > FILE_BYTES_MAX {
        return Err(failed(&"it is too large"));
    }
    Ok(disk::read_file(path).map_err(|error| failed(&error))?.unwrap_or_default())
}

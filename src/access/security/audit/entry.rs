//! One line of the audit log. Every text that a caller chooses is cut to a bound.
//!
//! People parse these lines, so the fields and their values are a format
//! (docs/operate/security/admin.md#the-audit-log).

use highwater_platform::clock;
use highwater_text::escape::escaped_json;
use highwater_text::times;
use serde::Serialize;
use serde_json::Value;
use std::net::SocketAddr;

const TEXT_BYTES_MAX: usize = 512;
const LOSSES_MAX: usize = 100;

/// Each class but `Change` has a budget of lines, so that cheap calls cannot quickly push changes out of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    Change,
    /// A change of a Kafka client that was allowed, but has certainly not been made.
    Refused,
    Read,
    Denied,
    Unauthenticated,
}

#[derive(Serialize)]
pub struct Entry {
    #[serde(skip)]
    pub class: Class,
    /// Clients repeat this call each second, so equal calls share one line a minute.
    #[serde(skip)]
    pub is_polled: bool,
    time: String,
    pub caller: String,
    pub credential: Value,
    pub role: Option<&'static str>,
    from: SocketAddr,
    #[serde(skip_serializing_if = "String::is_empty")]
    client_id: String,
    method: String,
    object: Option<Value>,
    result: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_items: Option<usize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<String>,
}

impl Entry {
    /// Begins an entry. Until it gets a result, it says that the caller left.
    pub fn new(class: Class, caller: &str, from: SocketAddr, method: &str) -> Entry {
        Entry {
            class,
            is_polled: false,
            time: time_now(),
            caller: shortened(caller),
            credential: Value::Null,
            role: None,
            from,
            client_id: String::new(),
            method: shortened(method),
            object: None,
            result: "Cancelled".into(),
            reason: "the caller left before the answer; a change may have been made".into(),
            refused_items: None,
            losses: Vec::new(),
        }
    }

    pub fn set_object(&mut self, object: Option<Value>) {
        self.object = object;
        self.object.iter_mut().for_each(shorten_texts);
    }

    pub fn set_losses<'a>(&mut self, losses: impl Iterator<Item = &'a String>) {
        self.losses = losses.take(LOSSES_MAX).map(|loss| shortened(loss)).collect();
    }

    pub fn set_client_id(&mut self, client_id: &str) {
        self.client_id = shortened(client_id);
    }

    pub fn set_result(&mut self, result: &str, reason: &str) {
        self.result = result.to_string();
        self.reason = shortened(reason);
    }

    /// Returns a text that is equal for calls that repeat each other.
    pub(super) fn call(&self) -> String {
        format!("{:?}", (&self.caller, &self.credential, self.from.ip(), &self.method, &self.object, &self.result))
    }

    /// Returns the entry as JSON. JSON allows some raw characters that terminals obey, so these are escaped too.
    pub(super) fn line(&self) -> String {
        escaped_json(serde_json::to_string(self).expect("an entry has only texts and numbers"))
    }
}

/// Returns the time in the form of RFC 3339, with a fixed width so that lines can be sorted as text.
pub(super) fn time_now() -> String {
    times::shown_with_ms(clock::wall_ms()).replace(' ', "T") + "Z"
}

fn shortened(text: &str) -> String {
    let (kept, cut) = text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX));
    format!("{kept}{}", if cut.is_empty() { "" } else { "…" })
}

fn shorten_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = shortened(text),
        Value::Array(items) => items.iter_mut().for_each(shorten_texts),
        Value::Object(fields) => fields.values_mut().for_each(shorten_texts),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

//! The kinds of refusals, and the facts about one.

use std::net::SocketAddr;

/// The kind of a refusal. Each has its own part of the log and of the doctor's findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// An API, a version or a format of records that is not served.
    Unsupported,
    Malformed,
    Tls,
    Login,
    Denied,
    /// A limit on connections.
    Connections,
    /// The node is short of memory.
    Memory,
    /// The client is slow to send a request or to read a response.
    Slow,
    /// A producer's batch.
    Records,
    /// Any other request whose error a retry cannot mend.
    Request,
}

/// The names of the causes in their order, as the log, the metric and the doctor show them.
pub(crate) const CAUSES: &[&str] =
    &["unsupported", "malformed", "tls", "login", "denied", "connections", "memory", "slow", "records", "request"];

impl Cause {
    pub fn name(self) -> &'static str {
        CAUSES[self as usize]
    }
}

/// The facts about one refusal. A text is empty if the client has not come so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub peer: SocketAddr,
    pub cause: Cause,
    pub listener: String,
    /// The client id of Kafka, or the user agent of HTTP.
    pub client_id: String,
    pub principal: String,
    /// Such as `Produce v2`, or `POST /subjects/orders-value/versions`.
    pub request: String,
    pub reason: String,
    /// Is empty if the reason says what to do.
    pub advice: &'static str,
}

/// The most bytes that are kept of a reason, and of each other text.
const REASON_BYTES_MAX: usize = 512;
const NAME_BYTES_MAX: usize = 256;

impl Refusal {
    /// Describes the refusal of a client that is known only by its address.
    pub fn at(peer: SocketAddr, listener: &str, cause: Cause, reason: impl ToString) -> Refusal {
        let (listener, reason) = (listener.to_string(), reason.to_string());
        let [client_id, principal, request] = Default::default();
        Refusal { peer, cause, listener, client_id, principal, request, reason, advice: "" }
    }

    /// Cuts the texts that a client can choose.
    pub(super) fn shortened(mut self) -> Refusal {
        let names = [&mut self.client_id, &mut self.principal, &mut self.request].map(|name| (name, NAME_BYTES_MAX));
        for (text, bytes_max) in names.into_iter().chain([(&mut self.reason, REASON_BYTES_MAX)]) {
            text.truncate(text.floor_char_boundary(bytes_max));
            text.shrink_to_fit();
        }
        self
    }
}

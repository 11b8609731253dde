//! Errors of the bucket, sorted by what an operator must do about them.

use std::error::Error;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestErrorKind {
    NotFound,
    /// A conditional create found the name taken.
    Exists,
    Denied,
    Throttled,
    Full,
    Timeout,
    Unavailable,
    /// The object is shorter than the range that was asked for, or larger than its limit.
    WrongSize,
    /// The bucket, the region or the endpoint is wrong.
    Settings,
}

impl RequestErrorKind {
    pub const ALL: [RequestErrorKind; 9] = [
        Self::NotFound,
        Self::Exists,
        Self::Denied,
        Self::Throttled,
        Self::Full,
        Self::Timeout,
        Self::Unavailable,
        Self::WrongSize,
        Self::Settings,
    ];

    /// Returns the label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotFound => "not_found",
            Self::Exists => "exists",
            Self::Denied => "denied",
            Self::Throttled => "throttled",
            Self::Full => "full",
            Self::Timeout => "timeout",
            Self::Unavailable => "unavailable",
            Self::WrongSize => "wrong_size",
            Self::Settings => "settings",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::NotFound => "the object does not exist",
            Self::Exists => "the object exists already",
            Self::Denied => "access is denied; check the credentials and their permissions",
            Self::Throttled => "the bucket is overloaded or limits requests; raise its limits if this lasts",
            Self::Full => {
                "the bucket is full; raise its quota, or delete records, which leave it after \
                 highwater.tier.checkpoint.retention.ms"
            }
            Self::Timeout => "the bucket is too slow; check the network, or raise highwater.tier.request.timeout.ms",
            Self::Unavailable => "the bucket is unavailable; check that it runs and that this node reaches it",
            Self::WrongSize => "the object has the wrong size; run `highwater tier verify`",
            Self::Settings => "check that the bucket exists, and highwater.tier.url, .endpoint and .region",
        }
    }

    /// Tells whether another attempt may succeed at once.
    pub(super) fn is_transient(self) -> bool {
        matches!(self, Self::Throttled | Self::Unavailable)
    }
}

/// A failed operation. Its text holds no credentials, and no text of the bucket but its error code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action}: {} ({cause})", kind.advice())]
pub struct RequestError {
    pub kind: RequestErrorKind,
    /// The operation and its object, such as "write s3://logs/probe".
    action: String,
    cause: String,
}

/// The outcome of one failed attempt.
pub(crate) struct Failure {
    pub kind: RequestErrorKind,
    pub cause: String,
}

const CAUSE_CHARS_MAX: usize = 160;

impl Failure {
    pub(crate) fn new(kind: RequestErrorKind, cause: impl ToString) -> Failure {
        let cause = cause.to_string().chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect();
        Failure { kind, cause }
    }

    pub(crate) fn of(self, action: String) -> RequestError {
        RequestError { kind: self.kind, action, cause: self.cause }
    }

    /// Reads the status and the error code from the crate's message, because its type for them is private. The rest of
    /// a response is dropped: S3 repeats the signed request there, with its session token.
    fn of_response(message: &str) -> Option<Failure> {
        use RequestErrorKind::*;
        let status: u16 = message.split_once("status code: ")?.1.get(..3)?.parse().ok()?;
        let code = message.split_once("<Code>").map_or("", |(_, rest)| rest);
        let code: String = code.chars().take_while(char::is_ascii_alphanumeric).collect();
        let kind = match status {
            _ if code.contains("Quota") || code.contains("StorageFull") => Full,
            _ if code == "NoSuchBucket" || code == "ContainerNotFound" => Settings,
            _ if code == "ExpiredToken" || code == "InvalidToken" => Denied,
            _ if code == "RequestTimeout" || code == "ConditionalRequestConflict" => Unavailable,
            401 | 403 => Denied,
            404 => NotFound,
            409 | 412 => Exists,
            416 => WrongSize,
            429 | 503 => Throttled,
            507 => Full,
            408 | 500 | 502 | 504.. => Unavailable,
            _ => Settings,
        };
        Some(Failure::new(kind, format!("HTTP {status} {code}").trim_end()))
    }
}

impl From<&io::Error> for Failure {
    fn from(error: &io::Error) -> Failure {
        let kind = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => RequestErrorKind::Full,
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => RequestErrorKind::Denied,
            _ => RequestErrorKind::Unavailable,
        };
        Failure::new(kind, error)
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        use object_store::Error::{AlreadyExists, NotFound};
        let message = error.to_string();
        if let Some(failure) = Failure::of_response(&message) {
            return failure;
        }
        // The outer errors name URLs, which may hold a signature.
        let mut innermost: &(dyn Error + 'static) = &error;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        match (&error, innermost.downcast_ref::<io::Error>()) {
            (NotFound { .. }, _) => Failure::new(RequestErrorKind::NotFound, "not found"),
            (AlreadyExists { .. }, _) => Failure::new(RequestErrorKind::Exists, "exists"),
            _ if innermost.to_string().contains("timed out") => Failure::new(RequestErrorKind::Timeout, innermost),
            (_, Some(error)) => error.into(),
            _ if message.contains("range") || message.contains("Range") => {
                Failure::new(RequestErrorKind::WrongSize, innermost)
            }
            _ if message.contains("redirect") => Failure::new(RequestErrorKind::Settings, innermost),
            _ => Failure::new(RequestErrorKind::Unavailable, innermost),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RequestErrorKind::*;
    use super::*;

    #[test]
    fn a_response_gives_its_kind_and_nothing_of_its_body() {
        for (status, code, kind) in [
            ("403 Forbidden", "SignatureDoesNotMatch", Denied),
            ("404 Not Found", "NoSuchKey", NotFound),
            ("404 Not Found", "NoSuchBucket", Settings),
            ("400 Bad Request", "XMinioAdminBucketQuotaExceeded", Full),
            ("412 Precondition Failed", "PreconditionFailed", Exists),
            ("503 Service Unavailable", "SlowDown", Throttled),
            ("502 Bad Gateway", "", Unavailable),
        ] {
            let message = format!("non-2xx status code: {status}: <Code>{code}</Code><Token>swordfish</Token>");
            let error = Failure::of_response(&message).unwrap().of("read x".into());
            assert_eq!(error.kind, kind, "{code}");
            assert!(error.to_string().contains(code) && !error.to_string().contains("swordfish"), "{error}");
        }
    }
}

//! Responses, and the codes of errors. Every error has exactly `error_code` and `message`, because clients refuse
//! others.

use crate::error::{ErrorKind, RegistryError};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use hyper::{Response, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

const UNAUTHENTICATED: u32 = 401;

/// The body of a success, or an error.
pub(crate) type Reply = Result<Vec<u8>, Failure>;

/// The body of a response, and the description of the change if there was one.
pub(crate) type Changed = Result<(Vec<u8>, Option<Value>), Failure>;

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// The status of HTTP, or that with two further digits.
    pub code: u32,
    pub message: String,
}

impl Failure {
    pub(crate) fn new(code: u32, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into() }
    }

    pub(crate) fn unauthenticated(message: impl Into<String>) -> Failure {
        Failure::new(UNAUTHENTICATED, message)
    }

    pub(crate) fn status(&self) -> StatusCode {
        let status = if self.code > 999 { self.code / 100 } else { self.code };
        u16::try_from(status)
            .ok()
            .and_then(|status| StatusCode::from_u16(status).ok())
            .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        use ErrorKind::*;
        let code = match error.kind {
            NoSubject => 40_401,
            NoVersion => 40_402,
            NoSchema => 40_403,
            SubjectDeleted => 40_404,
            SubjectNotDeleted => 40_405,
            VersionDeleted => 40_406,
            VersionNotDeleted => 40_407,
            NoConfig => 40_408,
            NoMode => 40_409,
            InvalidSchema => 42_201,
            InvalidVersion => 42_202,
            InvalidConfig => 42_203,
            InvalidMode => 42_204,
            NotPermitted => 42_205,
            Referenced => 42_206,
            InvalidSubject => 42_208,
            TooLarge => 42_209,
            InvalidRules => 42_210,
            ContextNotEmpty => 42_211,
            Incompatible => 409,
            Denied => 40_301,
            Unavailable => 503,
        };
        Failure { code, message: error.message }
    }
}

pub(crate) fn body(value: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&value).expect("all keys are strings")
}

/// `accepts_own_type` is false for a client that takes only `application/json`.
pub(crate) fn of(reply: Result<Bytes, Failure>, accepts_own_type: bool) -> Response<Full<Bytes>> {
    let (status, content) = match reply {
        Ok(content) => (StatusCode::OK, content),
        Err(failure) => {
            (failure.status(), body(json!({ "error_code": failure.code, "message": failure.message })).into())
        }
    };
    let mut response = Response::new(Full::from(content));
    *response.status_mut() = status;
    let content_type = if accepts_own_type { "application/vnd.schemaregistry.v1+json" } else { "application/json" };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Highwater\""));
    }
    response
}

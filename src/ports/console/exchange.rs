//! Reads a form, and turns a refusal of the admin API into an HTTP response.

use super::fields::Fields;
use super::templates;
use axum::Form;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use std::time::Duration;
use tonic::{Code, Status};

const FORM_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn read_form(request: Request) -> Result<Fields, Status> {
    match tokio::time::timeout(FORM_TIMEOUT, Form::from_request(request, &())).await {
        Ok(Ok(Form(fields))) => Ok(fields),
        Ok(Err(rejection)) => Err(Status::invalid_argument(rejection.body_text())),
        Err(_) => Err(Status::invalid_argument("the form did not arrive in time")),
    }
}

pub(crate) fn refusal(status: &Status) -> Response {
    (http_status(status), Html(templates::failure(status))).into_response()
}

pub(crate) fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

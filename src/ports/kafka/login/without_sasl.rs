//! Answers SASL requests on listeners without SASL, so that a misconfigured client fails at once.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::text;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

pub(crate) async fn handshake(_: &RequestContext, _: Authorized<SaslHandshakeRequest>) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(Code::IllegalSaslState.code())
}

pub(crate) async fn authenticate(
    _: &RequestContext,
    _: Authorized<SaslAuthenticateRequest>,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse::default()
        .with_error_code(Code::IllegalSaslState.code())
        .with_error_message(Some(text("this listener takes no logins; check the port and security.protocol")))
}

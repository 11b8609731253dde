//! The permissions for delegation tokens. The owner, the requester and the renewers of a token need no ACL.

use super::proof::{Permitted, Scope};
use super::rights::Rights;
use super::verdict::{Authorize, Verdict};
use crate::audit::lines;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::handlers::credentials::tokens::{owner_of, rules};
use highwater_metadata::access::acl::Operation::{CreateTokens, Describe, DescribeTokens};
use highwater_metadata::access::credential::DelegationToken;
use highwater_metadata::image::access::Access;
use highwater_security::acl::resource::Resource;
use highwater_security::sasl::tokens::is_managed_by;
use kafka_protocol::messages::*;
use serde_json::json;

impl Authorize for CreateDelegationTokenRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<CreateDelegationTokenResponse> {
        let context = rights.context;
        // As in Kafka, these two errors come before a denial.
        let checked = rules(context).and_then(|_| owner_of(context, self)).and_then(|owner| {
            if owner == context.identity.principal {
                return Ok(());
            }
            rights.require(CreateTokens, Resource::User(&owner.to_string()))
        });
        Verdict::whole(checked, |code| CreateDelegationTokenResponse::default().with_error_code(code))
    }
}

/// The request names no token. Its scope lists the visible ones.
impl Authorize for DescribeDelegationTokenRequest {
    fn authorize(&mut self, _: &Rights<'_>) -> Verdict<DescribeDelegationTokenResponse> {
        Verdict::Passed
    }
}

impl Scope<DescribeDelegationTokenRequest> {
    pub(crate) fn visible_tokens<'a>(
        &self,
        context: &RequestContext,
        access: &'a Access,
    ) -> impl Iterator<Item = &'a DelegationToken> {
        access.tokens.values().filter(move |token| {
            is_managed_by(token, &context.identity.principal)
                || self.allows(Describe, Resource::DelegationToken(&token.id))
                || self.allows(DescribeTokens, Resource::User(&token.owner.to_string()))
        })
    }
}

/// The request names its token by the HMAC, so the check follows the search: see [`Permitted::managed`].
impl Authorize for RenewDelegationTokenRequest {
    fn authorize(&mut self, _: &Rights<'_>) -> Verdict<RenewDelegationTokenResponse> {
        Verdict::Passed
    }
}

/// The request names its token by the HMAC, so the check follows the search: see [`Permitted::managed`].
impl Authorize for ExpireDelegationTokenRequest {
    fn authorize(&mut self, _: &Rights<'_>) -> Verdict<ExpireDelegationTokenResponse> {
        Verdict::Passed
    }
}

impl Permitted<DelegationToken> {
    /// Checks that the client may renew or expire a token. Super users have no such permission of their own.
    pub(crate) fn managed(context: &RequestContext, token: DelegationToken) -> Result<Self, Code> {
        if !is_managed_by(&token, &context.identity.principal) {
            let code = Code::DelegationTokenOwnerMismatch;
            lines::denial(context, code, &token.id, || json!({ "token": token.id }));
            return Err(code);
        }
        Ok(Permitted(token))
    }
}

//! The `Users` and `Acls` services.

use crate::context::errors::{self, Reply};
use crate::context::parts::AdminParts;
use crate::explanation::explain;
use highwater_admin_api::access::acl_message::{self, CHANGES_MAX};
use highwater_metadata::access::acl::{Acl, ResourceType};
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_metadata::access::principal::Principal;
use highwater_metadata::intent::Intent;
use highwater_platform::{clock, threads};
use highwater_proto::admin::acls_server::Acls;
use highwater_proto::admin::users_server::Users;
use highwater_proto::admin::{
    AclsResponse, ChangeAclsRequest, CreateUserRequest, CreateUserResponse, DeleteUserRequest, DeleteUserResponse,
    ExplainRequest, Explanation, ListAclsRequest, ListUsersRequest, ListUsersResponse, ScramKeys, SignOutRequest,
    SignOutResponse, User,
};
use highwater_security::acl::filter::AclFilter;
use highwater_security::acl::settings::AclSettings;
use highwater_security::acl::validation::validate;
use highwater_security::sasl::keys;
use highwater_security::sasl::mechanism::Mechanism;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

const NO_CREDENTIALS: [(ScramMechanism, Option<ScramCredential>); 2] =
    [(ScramMechanism::Sha256, None), (ScramMechanism::Sha512, None)];

pub(crate) struct AccessService {
    pub parts: Arc<AdminParts>,
}

impl Users for AccessService {
    async fn list(&self, _: Request<ListUsersRequest>) -> Reply<ListUsersResponse> {
        let image = self.parts.image();
        let users = image.access.users.iter().map(|(name, credentials)| User {
            name: name.clone(),
            mechanisms: credentials.keys().map(|scram| Mechanism::Scram(*scram).name().to_string()).collect(),
        });
        Ok(Response::new(ListUsersResponse { users: users.collect() }))
    }

    async fn create(&self, request: Request<CreateUserRequest>) -> Reply<CreateUserResponse> {
        let CreateUserRequest { name, keys: given, replace } = request.into_inner();
        keys::check_user_name(&name).map_err(invalid)?;
        if given.is_empty() {
            return Err(invalid("a user needs keys for at least one mechanism"));
        }
        // Keys of a mechanism that is not given are removed, because they would keep the old password alive.
        let mut credentials = BTreeMap::from(NO_CREDENTIALS);
        for ScramKeys { mechanism, salt, iterations, stored_key, server_key } in given {
            let Some(Mechanism::Scram(mechanism)) = Mechanism::parse(&mechanism) else {
                return Err(invalid("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512"));
            };
            let credential = ScramCredential { salt, iterations, stored_key, server_key };
            keys::check(mechanism, &credential).map_err(invalid)?;
            credentials.insert(mechanism, Some(credential));
        }
        let replaced = self.parts.proven_image().await?.access.users.contains_key(&name);
        if replaced && !replace {
            return Err(Status::already_exists(format!(
                "user '{name}' exists; to change its password, give --replace"
            )));
        }
        self.set_credentials(name, credentials.into_iter().collect()).await?;
        Ok(Response::new(CreateUserResponse { replaced }))
    }

    async fn delete(&self, request: Request<DeleteUserRequest>) -> Reply<DeleteUserResponse> {
        let user = request.into_inner().name;
        let image = self.parts.proven_image().await?;
        if !image.access.users.contains_key(&user) {
            return Err(Status::not_found(format!("user '{user:.300}' does not exist")));
        }
        let principal = Principal::user(&user);
        self.set_credentials(user, NO_CREDENTIALS.into()).await?;
        let acls_left = image.access.acls.values().flatten().filter(|entry| entry.principal == principal).count();
        Ok(Response::new(DeleteUserResponse { acls_left: acls_left as u64 }))
    }

    async fn sign_out(&self, request: Request<SignOutRequest>) -> Reply<SignOutResponse> {
        let user = request.into_inner().name;
        keys::check_user_name(&user).map_err(invalid)?;
        self.submit(vec![AccessChange::SignOut { user, now_ms: clock::wall_ms() }]).await?;
        Ok(Response::new(SignOutResponse {}))
    }
}

impl Acls for AccessService {
    async fn list(&self, request: Request<ListAclsRequest>) -> Reply<AclsResponse> {
        let mut acls = AclFilter::default().select(&self.parts.image().access);
        acls.retain(|acl| request.get_ref().include_roles || acl.pattern.resource_type != ResourceType::Role);
        if let Some(principal) = &request.get_ref().principal {
            let wanted = [acl_message::principal(principal).map_err(invalid)?, Principal::user("*")];
            acls.retain(|acl| wanted.contains(&acl.entry.principal));
        }
        Ok(self.answer(&acls))
    }

    async fn add(&self, request: Request<ChangeAclsRequest>) -> Reply<AclsResponse> {
        let acls = decode(request.get_ref())?;
        acls.iter().try_for_each(validate).map_err(invalid)?;
        let new: Vec<Acl> = acls.iter().filter(|acl| !self.exists(acl)).cloned().collect();
        // All are submitted, because this node's image may be behind the controller's.
        self.submit(acls.into_iter().map(AccessChange::AddAcl).collect()).await?;
        Ok(self.answer(&new))
    }

    async fn remove(&self, request: Request<ChangeAclsRequest>) -> Reply<AclsResponse> {
        let acls = decode(request.get_ref())?;
        self.parts.proven_image().await?;
        let existing: Vec<Acl> = acls.iter().filter(|acl| self.exists(acl)).cloned().collect();
        if existing.is_empty() {
            return Err(Status::not_found("there is no such ACL; `highwater acl list` prints those that exist"));
        }
        self.submit(acls.into_iter().map(AccessChange::RemoveAcl).collect()).await?;
        Ok(self.answer(&existing))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Reply<Explanation> {
        let (config, image) = (self.parts.config.clone(), self.parts.image());
        let explained = threads::spawn_blocking(move || explain(&config, &image, request.into_inner())).await;
        explained.map_err(|_| errors::stopping())?.map(Response::new).map_err(invalid)
    }
}

impl AccessService {
    /// Sets a user's keys. Removes the delegation tokens that its old password may have obtained.
    async fn set_credentials(
        &self,
        user: String,
        credentials: Vec<(ScramMechanism, Option<ScramCredential>)>,
    ) -> Result<(), Status> {
        let (principal, existed) = (Principal::user(&user), self.parts.image().access.users.contains_key(&user));
        let token_removals = || {
            let image = self.parts.image();
            let tokens = image.access.tokens.values();
            let tokens = tokens.filter(|token| existed && (token.owner == principal || token.requester == principal));
            Vec::from_iter(tokens.map(|token| AccessChange::RemoveToken { id: token.id.clone() }))
        };
        // One intent holds both, because the caller may hang up while it waits for the brokers.
        self.submit([vec![AccessChange::SetCredentials { user, credentials }], token_removals()].concat()).await?;
        let issued_meanwhile = token_removals();
        if issued_meanwhile.is_empty() { Ok(()) } else { self.submit(issued_meanwhile).await }
    }

    pub(crate) async fn submit(&self, changes: Vec<AccessChange>) -> Result<(), Status> {
        let results = self.parts.submit_items(Intent::ChangeAccess(changes)).await?;
        let Some(error) = results.iter().find_map(|result| result.as_ref().err()) else { return Ok(()) };
        let status = errors::of_intent(error);
        Err(match results.iter().flatten().count() {
            0 => status,
            made => Status::new(status.code(), format!("{error}; {made} of {} changes were made", results.len())),
        })
    }

    fn exists(&self, acl: &Acl) -> bool {
        self.parts.image().access.acls.get(&acl.pattern).is_some_and(|entries| entries.contains(&acl.entry))
    }

    fn answer(&self, acls: &[Acl]) -> Response<AclsResponse> {
        let acls = acls.iter().map(acl_message::encode).collect();
        Response::new(AclsResponse { acls, enforced: AclSettings::of(&self.parts.config).is_some() })
    }
}

fn decode(request: &ChangeAclsRequest) -> Result<Vec<Acl>, Status> {
    if !(1..=CHANGES_MAX).contains(&request.acls.len()) {
        return Err(invalid(format!("one call takes 1 to {CHANGES_MAX} ACLs")));
    }
    request.acls.iter().map(|acl| acl_message::decode(acl).map_err(invalid)).collect()
}

fn invalid(reason: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("{:.1000}", reason.to_string()))
}

//! Judges this node's settings for logins. No secret leaves the node.

use highwater_config::acl::AUTHORIZER;
use highwater_config::broker::{self, BrokerConfigs};
use highwater_config::definition::Change;
use highwater_config::node::NodeConfig;
use highwater_config::sasl::{JWKS_URL, TOKEN_SECRET_KEY};
use highwater_config::sign_on::{ADMIN_LOGINS, CLIENT_ID, CLIENT_SECRET, GROUPS_CLAIM, SESSION_SECRET_KEY};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::encoding::digest;
use highwater_metadata::image::Image;
use highwater_proto::admin::{ClaimCounts, LoginFacts};
use highwater_security::oidc::settings::SignOnSettings;
use highwater_security::sasl::issuer;
use highwater_security::sasl::rules::{LoginRules, configs_in_force};
use std::sync::atomic::Ordering::Relaxed;

pub(crate) fn facts(node: &NodeConfig, image: &Image, rules: &LoginRules) -> LoginFacts {
    let (file, configs) = (&node.kafka, configs_in_force(&node.kafka, image));
    let takes_logins = configs.get(ADMIN_LOGINS);
    let stored = image.configs.own(&ConfigResource::BrokerDefault);
    // A controller has no use for the issuer until its admin port takes logins.
    let is_used = |name: &str| node.is_broker || takes_logins || name == ADMIN_LOGINS.name();
    let own = broker::definitions().iter().filter(|it| it.change == Change::ByAdministrator);
    let own = own.filter(|it| is_used(it.name) && stored(it.name).is_none()).map(|it| (it.name, file.text_of(it)));
    let secrets = [
        takes_logins.then(|| (SESSION_SECRET_KEY.name(), session_secret(file))),
        (takes_logins && !configs.text(CLIENT_ID).is_empty()).then(|| (CLIENT_SECRET.name(), file.text(CLIENT_SECRET))),
    ];
    let check = |name, value| u32::from(digest(&(image.cluster_id.to_string(), name, value)) as u16);
    let checks = own.chain(secrets.into_iter().flatten()).map(|(name, value)| (name.to_string(), check(name, value)));
    let mut problems = if takes_logins { problems(node, &configs) } else { Vec::new() };
    if rules.issuer.as_ref().is_some_and(|issuer| issuer.lacks_keys()) {
        problems.push(format!("no token is accepted, because the issuer's keys cannot be read; see {JWKS_URL}"));
    }
    LoginFacts {
        file_groups_claim: file.get(GROUPS_CLAIM),
        has_logins_in_file: file.get(ADMIN_LOGINS),
        problems,
        checks: checks.collect(),
        token_logins: rules.issuer.as_ref().map(|issuer| counts(&issuer.of_tokens)),
        sign_ons: rules.issuer.as_ref().map(|issuer| counts(&issuer.of_sign_ons)),
    }
}

fn counts(live: &issuer::ClaimCounts) -> ClaimCounts {
    ClaimCounts { with_claim: live.with_claim.load(Relaxed), without_claim: live.without_claim.load(Relaxed) }
}

fn session_secret(file: &BrokerConfigs) -> &str {
    Some(file.text(SESSION_SECRET_KEY)).filter(|key| !key.is_empty()).unwrap_or(file.text(TOKEN_SECRET_KEY))
}

fn problems(node: &NodeConfig, configs: &BrokerConfigs) -> Vec<String> {
    let problems = [
        (!node.admin_listener.protocol.has_tls())
            .then(|| "the admin port has no TLS; set admin_listener.protocol to SSL".to_string()),
        (!configs.has_acls()).then(|| format!("ACLs are off; set {AUTHORIZER}=standard")),
        session_secret(configs)
            .is_empty()
            .then(|| format!("the console has no key for sessions; put the same {SESSION_SECRET_KEY} into all files")),
        SignOnSettings::of(configs).err().map(|error| error.to_string()),
    ];
    problems.into_iter().flatten().collect()
}

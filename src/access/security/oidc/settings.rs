//! The settings of a sign-on, as a node's configs give them.

use super::error::SignOnError;
use super::provider::check_url;
use crate::sasl::issuer::missing_settings;
use highwater_config::broker::BrokerConfigs;
use highwater_config::definition::items;
use highwater_config::sasl::{BEARER_AUDIENCE, BEARER_ISSUER};
use highwater_config::sign_on::{CLI_CLIENT_ID, CLIENT_ID, SCOPES};

pub struct SignOnSettings {
    pub issuer: String,
    /// Empty if only the command line signs on.
    pub console_client_id: String,
    pub cli_client_id: String,
    /// They begin with `openid`.
    pub scopes: Vec<String>,
}

impl SignOnSettings {
    /// Returns `None` if the configs ask for no sign-on, and an error if they ask for one that cannot work.
    pub fn of(configs: &BrokerConfigs) -> Result<Option<SignOnSettings>, SignOnError> {
        let ids = [CLI_CLIENT_ID, CLIENT_ID].map(|key| configs.text(key));
        let Some(cli_client_id) = ids.into_iter().find(|id| !id.is_empty()) else { return Ok(None) };
        let missing = missing_settings(configs);
        if !missing.is_empty() {
            return Err(SignOnError::Settings(format!("set {}", missing.join(" and "))));
        }
        // An ID token has the client id as its audience, and must not pass as an access token.
        if items(configs.text(BEARER_AUDIENCE)).any(|audience| ids.contains(&audience)) {
            return Err(SignOnError::Settings(format!("the client ids must differ from {BEARER_AUDIENCE}")));
        }
        let issuer = configs.get(BEARER_ISSUER);
        check_url(&issuer).map_err(|reason| SignOnError::Settings(format!("{BEARER_ISSUER} {reason}")))?;
        let others = items(configs.text(SCOPES)).filter(|scope| *scope != "openid");
        let scopes = ["openid"].into_iter().chain(others).map(String::from).collect();
        let console_client_id = configs.get(CLIENT_ID);
        Ok(Some(SignOnSettings { issuer, console_client_id, cli_client_id: cli_client_id.into(), scopes }))
    }
}

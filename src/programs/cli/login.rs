//! `highwater login`: signs a person on at the cluster's issuer, and saves the tokens for later commands.

mod browser;
mod flows;
mod kafka_port;
pub mod logout;
pub mod whoami;

use super::addresses::Port;
use super::admin_channel::{self, AdminChannel};
use super::cluster_access::{ClusterAccess, MESSAGE_BYTES_MAX, call_error};
use super::output::{self, Format};
use super::{options, saved_logins};
use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use highwater_platform::threads;
use highwater_proto::admin::logins_client::LoginsClient;
use highwater_proto::admin::{CallerDescription, DescribeCallerRequest, DescribeLoginsRequest, LoginWays};
use highwater_security::oidc::login_file::{LOCK_PATIENCE, LoginFile, LoginScope, SavedLogin, SavedTokens, TrustedCas};
use highwater_security::oidc::provider::Provider;
use highwater_text::escape::escaped;
use highwater_text::quoting::{option, quote};
use highwater_text::times;
use highwater_wire::grpc_error;
use std::path::PathBuf;
use tonic::Code;

#[derive(Debug, Args)]
#[command(after_help = "\
Later commands use the login for the addresses that it was made with, unless their client settings hold credentials.
Without Kafka addresses, the command finds those of a listener that takes the token.

Examples:
  highwater login --admin h1:9094 --ca ca.pem
  highwater login --profile prod
  highwater login --profile prod --device        on a machine without a browser")]
pub struct Login {
    /// File with the CA of the cluster's certificates, if no client settings name it [default: that of the last login
    /// at these addresses, or the system's CAs]
    #[arg(long, value_name = "FILE", value_parser = options::path)]
    ca: Option<PathBuf>,
    /// Confirm a code in a browser on another device
    #[arg(long, conflicts_with_all = ["callback_port", "no_browser"])]
    device: bool,
    /// Port of the redirect address http://127.0.0.1:PORT/callback, if the issuer demands a fixed one [default: a free
    /// port]
    #[arg(long, value_name = "PORT")]
    callback_port: Option<u16>,
    /// Only print the address to open. Otherwise the command also starts the program in BROWSER, or the usual browser
    #[arg(long)]
    no_browser: bool,
    /// How long to wait for the sign-on; a day at most
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = times::duration_ms)]
    timeout: i64,
}

/// `access` must not use a saved login.
pub async fn run(login: Login, mut access: ClusterAccess, format: Format) -> anyhow::Result<()> {
    let file = saved_logins::file().context("there is no place for the tokens; set HOME or XDG_CONFIG_HOME")?;
    let mut cluster = scope(&login, &access, &file)?;
    if access.settings.file.is_none() {
        access.settings = saved_logins::settings_of(&cluster.trust)?;
    }
    // Without TLS, anybody on the way could name an issuer of their own, and read the token.
    ensure!(
        access.settings.admin_connector.is_tls(),
        "a login needs TLS on the admin port; set `ca` or admin_protocol = \"SSL\" in the client settings"
    );
    // A person should not sign on only to learn that the tokens cannot be saved.
    drop(file.lock(LOCK_PATIENCE)?);

    let (issuer, ways) = describe_logins(access.admin().await?).await?;
    output::note(&format!("signing on at {} as the client {}", quote(&issuer), quote(&ways.client_id)));
    let discovered = threads::spawn_blocking(move || Provider::discover(&issuer)).await?;
    let provider = discovered.map_err(|error| flows::explain(error, ways.issuer()))?;
    let tokens = flows::sign_on(&login, &provider, &ways).await?;
    // A sign-on can take minutes, so the command connects again.
    let channel = access.admin().await?.with_token(&tokens.access).map_err(call_error)?;
    let caller = prove(channel.clone(), &tokens).await?;
    if cluster.bootstrap.is_empty() {
        cluster.bootstrap = kafka_port::find(channel, &access.settings, &tokens.access).await.unwrap_or_default();
    }

    let has_refresh_token = tokens.refresh.is_some();
    let Provider { issuer, token_endpoint, revocation_endpoint, .. } = provider;
    let (name, client_id) = (caller.name.clone(), ways.client_id);
    let saved =
        SavedLogin { cluster: cluster.clone(), name, issuer, client_id, token_endpoint, revocation_endpoint, tokens };
    save(&file, saved)?;
    if !has_refresh_token {
        output::note(
            "note: the issuer gave no refresh token, so this login ends with its access token; an administrator can \
             try offline_access in highwater.oidc.scopes",
        );
    }
    if let Some(path) = access.settings.file.as_ref().filter(|_| saved_logins::has_credentials(&access.settings)) {
        output::note(&format!("note: commands with the settings in {} still use their credentials", path.display()));
    } else if cluster.bootstrap.is_empty() {
        let admin = option("--admin", &cluster.admin.join(","));
        output::note(&format!(
            "note: no Kafka listener took the token from this machine; for produce and consume, log in with {admin} \
             --bootstrap HOST:PORT"
        ));
    }
    match format {
        Format::Json => whoami::print(&caller, format),
        Format::Table => output::line(format!(
            "logged in to {} as {}; `highwater whoami` shows your groups and ACLs",
            cluster.admin.join(","),
            quote(&caller.name)
        )),
    }
}

/// Returns the addresses and CAs that the login is for. The last login at these addresses supplies the missing ones.
fn scope(login: &Login, access: &ClusterAccess, file: &LoginFile) -> anyhow::Result<LoginScope> {
    if let (Some(_), Some(path)) = (&login.ca, &access.settings.file) {
        bail!("the client settings in {} decide which CAs are trusted; leave out --ca", path.display());
    }
    let of_flag = login.ca.as_deref().map(saved_logins::full_path).map(TrustedCas::File);
    let trust = of_flag.or_else(|| saved_logins::cas_of(&access.settings));
    let last = file.read().unwrap_or_default().into_iter().map(|login| login.cluster).rfind(|last| {
        saved_logins::covers(last, Port::Admin, &access.admin)
            && saved_logins::has_same_cas(last, &access.settings)
            && trust.as_ref().is_none_or(|trust| *trust == last.trust)
    });
    let (admin, bootstrap) = (access.admin.clone(), access.bootstrap.clone());
    Ok(match last {
        Some(last) if bootstrap.is_empty() || saved_logins::covers(&last, Port::Kafka, &bootstrap) => last,
        Some(last) => LoginScope { bootstrap, ..last },
        None => LoginScope { admin, bootstrap, trust: trust.unwrap_or(TrustedCas::System) },
    })
}

/// Returns the issuer, and the other settings of a sign-on.
async fn describe_logins(channel: AdminChannel) -> anyhow::Result<(String, LoginWays)> {
    let ways = LoginsClient::new(channel).describe(DescribeLoginsRequest {}).await.map_err(|status| {
        match status.code() == Code::Unimplemented || admin_channel::is_refusal(&status) {
            true => anyhow!("this node's release has no sign-on; upgrade the cluster"),
            false => call_error(status),
        }
    })?;
    let ways = ways.into_inner();
    match ways.issuer.clone().filter(|_| ways.takes_logins) {
        Some(issuer) => Ok((issuer, ways)),
        None => bail!("the cluster offers no sign-on: {}", escaped(&ways.problem)),
    }
}

/// Shows the access token to the cluster.
async fn prove(channel: AdminChannel, tokens: &SavedTokens) -> anyhow::Result<CallerDescription> {
    let mut client = LoginsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let reason = match client.describe_caller(DescribeCallerRequest {}).await.map(tonic::Response::into_inner) {
        Ok(caller) if caller.credential == "bearer" => return Ok(caller),
        Ok(_) => "the node does not take it for a login".into(),
        Err(status) if admin_channel::is_refusal(&status) => grpc_error::reason(&status),
        Err(status) => return Err(call_error(status).context("the cluster cannot check the token; log in again later")),
    };
    let advice = match tokens.access.split('.').count() {
        3 => {
            "An administrator must fit the issuer's access tokens to the cluster's sasl.oauthbearer configs. In Keycloak, \
             a mapper of the client adds the audience."
        }
        _ => {
            "The token is opaque, and the cluster needs a signed JSON Web Token. An administrator must let the issuer \
             make those for this client. Until then, use the console, a password or an admin token."
        }
    };
    bail!("the sign-on succeeded, but the cluster refuses its access token: {}\n{advice}", escaped(&reason))
}

/// The tokens that it replaces are not revoked, because some issuers would end the new session with them.
fn save(file: &LoginFile, login: SavedLogin) -> anyhow::Result<()> {
    let locked = file.lock(LOCK_PATIENCE)?;
    let mut logins = file.read().unwrap_or_else(|error| {
        output::note(&format!("warning: {error:#}; it is replaced, so log in to other clusters again"));
        Vec::new()
    });
    let LoginScope { admin, trust, .. } = &login.cluster;
    logins.retain(|old| old.cluster.trust != *trust || !saved_logins::shares_admin_address(&old.cluster, admin));
    logins.push(login);
    locked.write(&logins)
}

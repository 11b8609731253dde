//! `highwater logout`: removes saved tokens, and asks the issuer to revoke them.

use crate::cluster_access::ClusterAccess;
use crate::output::{self, Format};
use crate::saved_logins;
use clap::Args;
use highwater_platform::threads;
use highwater_security::oidc::login_file::{LOCK_PATIENCE, LoginFile, SavedLogin};
use highwater_security::oidc::renewal;
use highwater_text::escape::escaped;
use highwater_text::quoting::quote;
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = "An access token that was copied elsewhere works until it expires.")]
pub struct Logout {
    /// Log out of all clusters
    #[arg(long)]
    all: bool,
}

pub async fn run(logout: Logout, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let is_meant = |login: &SavedLogin| logout.all || saved_logins::shares_admin_address(&login.cluster, &access.admin);
    let (removed, others) = saved_logins::file().map(|file| remove(&file, is_meant)).transpose()?.unwrap_or_default();
    let mut objects = Vec::new();
    for login in removed {
        let (name, admin) = (login.name.clone(), login.cluster.admin.join(","));
        let is_revoked = threads::spawn_blocking(move || revoke(&login)).await?;
        if format == Format::Table {
            let revoked = if is_revoked { "; the issuer has revoked the refresh token" } else { "" };
            output::line(format!("logged {} out of {admin}{revoked}", quote(&name)))?;
        }
        objects.push(json!({ "name": name, "admin": admin, "revoked": is_revoked }));
    }
    match format {
        Format::Json => output::json(&json!({ "logins": objects })),
        Format::Table if !objects.is_empty() => Ok(()),
        Format::Table if others.is_empty() => output::line("there is no saved login"),
        Format::Table => output::line(format!(
            "there is no saved login for {}; give --all, or --admin with one of: {}",
            access.admin.join(","),
            Vec::from_iter(others.iter().map(|login| login.cluster.admin.join(","))).join(" ")
        )),
    }
}

/// Returns the removed logins, and the remaining ones.
fn remove(
    file: &LoginFile,
    is_meant: impl Fn(&SavedLogin) -> bool,
) -> anyhow::Result<(Vec<SavedLogin>, Vec<SavedLogin>)> {
    if !highwater_platform::disk::exists(&file.directory) {
        return Ok(Default::default());
    }
    let locked = file.lock(LOCK_PATIENCE)?;
    let logins = file.read().unwrap_or_else(|error| {
        output::note(&format!("warning: {error:#}; it is removed, but its tokens are not revoked"));
        Vec::new()
    });
    let (removed, others): (Vec<_>, Vec<_>) = logins.into_iter().partition(is_meant);
    locked.write(&others)?;
    Ok((removed, others))
}

/// Blocks. A failure is only a warning, because the tokens are gone from this machine.
fn revoke(login: &SavedLogin) -> bool {
    let Some(refresh_token) = &login.tokens.refresh else { return false };
    let reason = match renewal::revoke(login, refresh_token) {
        Ok(true) => return true,
        Ok(false) => "the issuer has no endpoint for that".into(),
        Err(error) => format!("{error:#}"),
    };
    let (reason, issuer) = (escaped(&reason), escaped(&login.issuer));
    output::note(&format!("warning: the refresh token is not revoked: {reason}; you can end its session at {issuer}"));
    false
}

//! `highwater user`: creates, lists and deletes the users that log in with a password.

use super::cluster_access::{ClusterAccess, call_error, call_error_or_upgrade};
use super::json;
use super::output::{self, Format, Table};
use super::security::client_files::{ClientFiles, ClientLogin};
use super::security::files::{NewFolder, read_text};
use super::security::secret;
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use highwater_admin_api::passwords::new_keys;
use highwater_proto::admin::{CreateUserRequest, DeleteUserRequest, ListUsersRequest, SignOutRequest};
use highwater_security::sasl::keys;
use highwater_text::quoting::quote;
use serde_json::json;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

const PASSWORD_BYTES_MAX: usize = 1_024;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater user create alice                            asks for the password
  highwater user create shop --generate --out shop       writes settings for its clients into the folder shop
  highwater user create alice --replace --password-stdin < new-password
  highwater user sign-out alice                          ends her sessions in the console
  highwater user delete alice")]
pub struct Users {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a user for SCRAM and PLAIN, or change its password
    Create(Create),
    /// List the users
    List,
    /// Delete a user and its delegation tokens; its ACLs stay
    Delete {
        /// Name of the user
        name: String,
    },
    /// End a user's sessions in the console; passwords and the issuer's tokens keep working
    SignOut {
        /// Name of the user, who may be one of the issuer
        name: String,
    },
}

#[derive(Debug, Args)]
struct Create {
    /// Name of the user
    name: String,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "generate")]
    password_stdin: bool,
    /// Make a random password, and print it unless --out is given
    #[arg(long)]
    generate: bool,
    /// Change the password if the user exists
    #[arg(long)]
    replace: bool,
    /// Write the user's settings for librdkafka, Java, Python and this command into a new folder
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

pub async fn run(users: Users, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match users.command {
        Command::Create(wanted) => create(wanted, access, format).await,
        Command::List => list(access, format).await,
        Command::Delete { name } => delete(name, access, format).await,
        Command::SignOut { name } => sign_out(&name, access, format).await,
    }
}

async fn create(wanted: Create, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let name = &wanted.name;
    keys::check_user_name(name)?;
    let mut client = access.users().await?;
    // Check the folder first, so that a wrong one does not leave a user whose password nobody knows.
    let destination = match &wanted.out {
        None => None,
        Some(path) => {
            anyhow::ensure!(!access.bootstrap.is_empty(), "--out needs the cluster's Kafka port; add --bootstrap");
            let settings = &access.settings;
            let ca = settings.ca.as_ref().filter(|_| settings.login.is_some() && settings.kafka_connector.is_tls());
            let ca = ca.context("--out copies your own client settings, which must use SASL_SSL and name a `ca`")?;
            Some((read_text(ca)?, NewFolder::create(path)?))
        }
    };
    let password = password(&wanted)?;
    let request = CreateUserRequest { name: name.clone(), keys: new_keys(&password), replace: wanted.replace };
    let replaced = client.create(request).await.map_err(call_error)?.into_inner().replaced;
    if let Some((ca, folder)) = &destination {
        let (bootstrap, admin) = (access.bootstrap.join(","), access.admin.join(","));
        let login = ClientLogin::Password { user: name, password: &password };
        ClientFiles { folder, bootstrap, admin, login, token: None }.write(ca)?;
    }
    let shown = (wanted.generate && destination.is_none()).then_some(password);
    if format == Format::Json {
        return output::json(&json!({ "name": name, "replaced": replaced, "password": shown }));
    }
    let name = quote(name);
    output::line(match replaced {
        true => format!("changed the password of user {name}"),
        false => format!("created user {name}; to give it rights: highwater acl add {name} may read topic orders"),
    })?;
    if let Some(path) = &wanted.out {
        output::line(format!("its password and client settings are in {}", path.display()))?;
    }
    shown.map_or(Ok(()), |password| output::line(format!("password: {password}")))
}

fn password(wanted: &Create) -> anyhow::Result<String> {
    let password = if wanted.generate {
        secret::generate()?
    } else if wanted.password_stdin {
        let text = io::read_to_string(io::stdin().take(2 * PASSWORD_BYTES_MAX as u64));
        text.context("cannot read the password")?.trim_end_matches(['\r', '\n']).to_string()
    } else {
        ensure!(io::stdin().is_terminal(), "cannot ask for a password here; give --password-stdin or --generate");
        let first = rpassword::prompt_password(format!("Password for {}: ", wanted.name))?;
        ensure!(first == rpassword::prompt_password("The same again: ")?, "the two passwords differ");
        first
    };
    check_password(&password).map(|()| password)
}

pub fn check_password(password: &str) -> anyhow::Result<()> {
    let is_valid = (1..=PASSWORD_BYTES_MAX).contains(&password.len()) && !password.contains(char::is_control);
    ensure!(is_valid, "a password is one line of 1 to {PASSWORD_BYTES_MAX} bytes, without control characters");
    Ok(())
}

async fn list(access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let users = access.users().await?.list(ListUsersRequest {}).await.map_err(call_error)?.into_inner().users;
    if format == Format::Json {
        return output::json(&json!({ "users": json::list(&users) }));
    }
    let mut table = Table::new(&["user", "mechanisms"]);
    for user in users {
        table.row(vec![quote(&user.name), user.mechanisms.join(", ")]);
    }
    table.print()
}

async fn sign_out(name: &str, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    // `whoami` and the audit log show the name with its type.
    let name = name.strip_prefix("User:").unwrap_or(name);
    let done = access.users().await?.sign_out(SignOutRequest { name: name.into() }).await;
    done.map_err(|status| call_error_or_upgrade(status, "this node's release has no sessions; upgrade the cluster"))?;
    if format == Format::Json {
        return output::json(&json!({ "name": name }));
    }
    output::line(format!("ended all sessions of {} in the console, if there were any", quote(name)))?;
    output::line(
        "the user can sign in again, and a password or a token keeps working; to stop those, delete the user or \
         disable it at the issuer",
    )
}

async fn delete(name: String, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let request = DeleteUserRequest { name: name.clone() };
    let acls_left = access.users().await?.delete(request).await.map_err(call_error)?.into_inner().acls_left;
    if format == Format::Json {
        return output::json(&json!({ "name": name, "acls_left": acls_left }));
    }
    let name = quote(&name);
    output::line(format!("deleted user {name}; it can no longer log in"))?;
    if acls_left > 0 {
        output::line(format!("ACLs that still name it: {acls_left}; to see them: highwater acl list {name}"))?;
    }
    Ok(())
}

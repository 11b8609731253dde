//! The arguments and the output of `highwater security`.

use super::client_files::ClientLogin;
use super::folder::{CERTIFICATE_DAYS, CRL, SecurityFolder};
use super::plan::Plan;
use super::{revocation, token_files};
use crate::output::{self, Format};
use anyhow::Context;
use clap::{Args, Subcommand};
use highwater_admin_api::role::{Grant, Role};
use highwater_platform::disk::FolderLock;
use rustls::pki_types::ServerName;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf, absolute};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater security init --node 1=a.example --node 2=b.example --node 3=c.example --install-dir /etc/highwater
  highwater security node 4=d.example,10.0.0.4           the files of a further node
  highwater security node 1 --out renewed                a new certificate for node 1
  highwater security client shop                         a client certificate for User:shop
  highwater security revoke shop                         shut out the certificates of User:shop
  highwater security token prometheus --role viewer      a token for the admin port
  highwater security token ann --role viewer --records   a token that may also read records
  highwater security token prometheus --revoke")]
pub struct Security {
    #[command(subcommand)]
    command: Command,
    /// Folder with the CA and all that it has issued
    #[arg(long, short = 'd', global = true, value_name = "D", default_value = "highwater-security")]
    dir: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make a CA, a first user, and the certificates and settings of nodes and clients
    Init(Init),
    /// Issue the certificate and configuration of one node
    Node {
        /// The node's id and its host names or IP addresses. The node advertises the first of them. Give the id alone
        /// to keep the names that the node has
        #[arg(value_name = "ID[=HOST,…]", value_parser = node_or_id)]
        node: (i32, Vec<String>),
        /// New folder for the files [default: D/node-ID]
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
        #[command(flatten)]
        validity: Validity,
    },
    /// Issue a client certificate, with settings that use it
    Client {
        /// The client's user name in ACLs
        #[arg(value_parser = name)]
        name: String,
        /// New folder for the files [default: D/clients/NAME]
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
        #[command(flatten)]
        validity: Validity,
    },
    /// Revoke the certificates of a client, or one certificate
    Revoke {
        /// Revoke all client certificates that were issued for this name so far
        #[arg(value_parser = name, required_unless_present = "certificate")]
        name: Option<String>,
        /// Revoke the certificate in this file, which may be a client's or a node's; D/issued has a copy of each
        #[arg(long, value_name = "FILE", conflicts_with = "name")]
        certificate: Option<PathBuf>,
    },
    /// Make a token for the admin port and print it, or revoke one
    Token(Token),
}

#[derive(Debug, Args)]
struct Validity {
    /// Days until the certificates of nodes and clients expire
    #[arg(long, default_value_t = CERTIFICATE_DAYS, value_parser = clap::value_parser!(u16).range(1..=3_650))]
    days: u16,
}

#[derive(Debug, Args)]
struct Init {
    /// A node's id and its host names or IP addresses. The node advertises the first of them. Repeat the option for
    /// each node
    #[arg(long = "node", value_name = "ID=HOST,…", value_parser = node, default_value = "1=127.0.0.1,localhost")]
    nodes: Vec<(i32, Vec<String>)>,
    /// Name of the first user, a super user
    #[arg(long, default_value = "admin", value_parser = name)]
    user: String,
    /// The first of each node's five ports; on a host with several nodes, each further node begins ten ports higher
    #[arg(long, short = 'p', default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Folder into which you will copy a node's files on its machine [default: they stay in D/node-ID]
    #[arg(long, value_name = "FOLDER")]
    install_dir: Option<PathBuf>,
    /// Each node keeps its data in FOLDER/node-ID
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/highwater")]
    data_dir: PathBuf,
    #[command(flatten)]
    validity: Validity,
}

#[derive(Debug, Args)]
struct Token {
    /// The token's name in the audit log
    #[arg(value_parser = name)]
    name: String,
    /// The token's role: viewer, operator or admin
    #[arg(long, required_unless_present = "revoke")]
    role: Option<Role>,
    /// Also let the token read the records of all topics, which no role allows by itself. With the role operator or
    /// admin, the token may then send records too
    #[arg(long, conflicts_with = "revoke")]
    records: bool,
    /// Remove the token of this name
    #[arg(long, conflicts_with = "role")]
    revoke: bool,
    /// Change or create this tokens file, instead of those in D
    #[arg(long)]
    file: Option<PathBuf>,
}

pub fn run(Security { command, dir }: Security, format: Format) -> anyhow::Result<()> {
    let (written, message) = match command {
        Command::Token(wanted) => return token(wanted, &dir, format),
        Command::Revoke { name, certificate } => return revoke(name, certificate, &dir, format),
        Command::Init(wanted) => init(wanted, &dir)?,
        Command::Node { node: (id, hosts), out, validity } => {
            let (mut folder, _lock) = open_for_change(&dir)?;
            let out = out.unwrap_or_else(|| folder.node_folder(id));
            folder.issue_node(id, hosts, &out, validity.days)?;
            let message = format!("Wrote {}.\n{}", out.display(), start_advice(&folder, id, &out));
            (out, message)
        }
        Command::Client { name, out, validity } => {
            let folder = SecurityFolder::open(&dir)?;
            let out = out.unwrap_or_else(|| folder.client_folder(&name));
            let settings = folder.write_client(&name, &out, validity.days, ClientLogin::Certificate, None)?;
            if name == folder.plan.user {
                output::note(&format!(
                    "Warning: '{name}' is the super user, so this certificate may read and change everything, and a \
                     new password does not shut it out. `highwater security revoke {name}` does, on nodes that have \
                     tls.crl."
                ));
            }
            (out, format!("{settings}\nTo give the client rights: highwater acl add {name} may read topic orders"))
        }
    };
    match format {
        Format::Json => output::json(&json!({ "dir": written.to_string_lossy() })),
        Format::Table => output::lines(message),
    }
}

/// Opens the folder and locks it, because two commands at once could undo each other's changes.
fn open_for_change(dir: &Path) -> anyhow::Result<(SecurityFolder, FolderLock)> {
    let root = SecurityFolder::open(dir)?.root;
    let lock = FolderLock::acquire(&root).with_context(|| format!("cannot lock {}; try again", dir.display()))?;
    Ok((SecurityFolder::open(dir)?, lock))
}

fn init(wanted: Init, dir: &Path) -> anyhow::Result<(PathBuf, String)> {
    let mut plan = Plan {
        user: wanted.user,
        port: wanted.port,
        install_dir: wanted.install_dir.map(absolute).transpose()?,
        data_dir: absolute(wanted.data_dir)?,
        initial_nodes: wanted.nodes.len(),
        nodes: Vec::new(),
    };
    wanted.nodes.into_iter().try_for_each(|(id, hosts)| plan.add(id, hosts))?;
    let days = wanted.validity.days;
    let (folder, settings) = SecurityFolder::init(dir, plan, days, Role::Admin.into())?;
    let starts = folder.plan.nodes.iter().map(|node| start_advice(&folder, node.id, &folder.node_folder(node.id)));
    let message = format!(
        "{settings}\nWrote {}. The certificates expire in {days} days.\n\
         Keep ca.key off the nodes: its owner can become any node or user.\n\n{}\n\n\
         Then:\n  export HIGHWATER_CLIENT_CONFIG={}\n  highwater cluster status",
        dir.display(),
        starts.collect::<Vec<_>>().join("\n"),
        folder.client_folder(&folder.plan.user).join("highwater.toml").display(),
    );
    Ok((folder.root, message))
}

fn start_advice(folder: &SecurityFolder, id: i32, written: &Path) -> String {
    let installed = folder.installed_folder(id);
    let copy = match installed == written {
        true => String::new(),
        false => format!(", copy the files of {} to {} on its machine", written.display(), installed.display()),
    };
    format!("To start node {id}{copy}:\n  highwater serve --config {}", installed.join("highwater.toml").display())
}

fn revoke(name: Option<String>, file: Option<PathBuf>, dir: &Path, format: Format) -> anyhow::Result<()> {
    let (folder, _lock) = open_for_change(dir)?;
    let certificates = match file {
        Some(file) => vec![revocation::certificate_in(&folder, &file)?],
        None => revocation::certificates_of(&folder, &name.unwrap_or_default())?,
    };
    let path = revocation::revoke(&folder, &certificates)?;
    output::note(&format!(
        "Wrote {}. Copy it over {CRL} of nodes on other machines; they need no restart.\n\
         A node obeys the list only if its configuration names the file: `crl` under [tls].",
        path.display()
    ));
    let revoked: BTreeMap<_, _> = certificates.iter().map(|one| (one.serial(), &one.name)).collect();
    match format {
        Format::Json => output::json(&json!({ "file": path.to_string_lossy(), "revoked": revoked })),
        Format::Table => revoked
            .iter()
            .try_for_each(|(serial, name)| output::line(format!("Revoked the certificate {serial} of {name}."))),
    }
}

fn token(wanted: Token, dir: &Path, format: Format) -> anyhow::Result<()> {
    let (files, _lock) = match wanted.file {
        Some(file) => (vec![file], None),
        None => open_for_change(dir).map(|(folder, lock)| (folder.token_files(), Some(lock)))?,
    };
    let token = match wanted.role {
        Some(role) => Some(token_files::issue(&files, &wanted.name, Grant { role, reads_records: wanted.records })?),
        None => token_files::revoke(&files, &wanted.name).map(|()| None)?,
    };
    output::note(&format!(
        "{} the token '{}' in {}. Copy that file to nodes on other machines; they need no restart.",
        if wanted.revoke { "Revoked" } else { "Stored the hash of" },
        wanted.name,
        files[0].display()
    ));
    match format {
        Format::Json => output::json(&json!({ "name": wanted.name, "token": token })),
        Format::Table => token.map_or(Ok(()), output::line),
    }
}

/// Accepts names that are safe as a folder, in a certificate, and in every list of a configuration.
fn name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.len() <= 64
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    match text {
        "ANONYMOUS" => Err("this is the name of clients without a login"),
        _ if is_valid => Ok(text.to_string()),
        _ => Err("a name has up to 64 letters, digits and . _ - @, and begins with a letter or digit"),
    }
}

fn node_or_id(text: &str) -> Result<(i32, Vec<String>), String> {
    text.parse().map(|id| (id, Vec::new())).or_else(|_| node(text))
}

fn node(text: &str) -> Result<(i32, Vec<String>), String> {
    let parts = text.split_once('=').and_then(|(id, hosts)| Some((id.parse().ok().filter(|id| *id >= 0)?, hosts)));
    let (id, hosts) = parts.ok_or("expected a node's id and host, such as 1=kafka-1.example.org")?;
    let check = |host: &str| {
        let is_valid = ServerName::try_from(host).is_ok() && !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        let refusal = || format!("'{host}' is not a name or IP address by which others reach a node; give no port");
        is_valid.then(|| host.to_ascii_lowercase()).ok_or_else(refusal)
    };
    Ok((id, hosts.split(',').map(check).collect::<Result<_, _>>()?))
}

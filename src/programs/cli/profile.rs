//! `highwater profile`: names for clusters.

use super::dev_cluster::folder::{ClusterFile, DEFAULT_FOLDER};
use super::options::GlobalOptions;
use super::output::{self, Format, Table, or_dash};
use super::profile_file::{ClusterProfile, ProfileFile};
use anyhow::ensure;
use clap::{Args, Subcommand};
use highwater_security::client_settings::ClientSettings;
use serde_json::{Value, json};
use std::path::absolute;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater profile add staging --admin s1:9094,s2:9094 --bootstrap s1:9092,s2:9092
  highwater profile add prod --client-config clients/admin/highwater.toml
  highwater topic list --profile prod
  highwater profile use staging")]
pub struct Profile {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Save --admin, --bootstrap and the path of --client-config under a name
    Add {
        /// A name for the profile, made of letters, digits, dots, underscores and hyphens
        #[arg(value_parser = name)]
        name: String,
        /// Replace a profile of this name
        #[arg(long)]
        replace: bool,
    },
    /// List the profiles
    List,
    /// Choose the profile for commands that name no cluster; a cluster in ./highwater-dev still comes first
    Use {
        /// The name of the profile
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile any more
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Remove a profile; the file of its --client-config is not deleted
    Remove {
        /// The name of the profile
        name: String,
    },
}

pub fn run(profile: Profile, global: &GlobalOptions) -> anyhow::Result<()> {
    let mut file = ProfileFile::read()?;
    let done = match profile.command {
        Command::List => return list(&file, global.output),
        Command::Add { name, replace } => {
            ensure!(replace || !file.profiles.contains_key(&name), "the profile '{name}' exists; add --replace");
            file.profiles.insert(name.clone(), from_flags(global)?);
            format!("saved the profile {name}; give --profile {name}, or run `highwater profile use {name}`")
        }
        Command::Use { name: None, .. } => {
            file.default = None;
            "commands use no profile unless they name one".into()
        }
        Command::Use { name: Some(name), .. } => {
            file.get(&name)?;
            if !matches!(ClusterFile::read_default(), Ok(None)) {
                output::note(&format!("note: commands in this directory still use the cluster in {DEFAULT_FOLDER}"));
            }
            format!("commands that name no cluster use the profile {}", file.default.insert(name))
        }
        Command::Remove { name } => {
            file.get(&name)?;
            file.profiles.remove(&name);
            file.default.take_if(|default| *default == name);
            format!("removed the profile {name}")
        }
    };
    file.write()?;
    match global.output {
        Format::Json => list(&file, Format::Json),
        Format::Table => output::line(done),
    }
}

fn from_flags(global: &GlobalOptions) -> anyhow::Result<ClusterProfile> {
    let settings = global.client_config.as_deref().map(ClientSettings::read).transpose()?.unwrap_or_default();
    let lists = [&global.admin, &global.bootstrap, &settings.admin, &settings.bootstrap];
    let mut addresses =
        lists.into_iter().flatten().flat_map(|list| list.split_terminator(',')).map(str::trim).peekable();
    // Without an address, the profile would stand for whichever cluster runs on this machine.
    ensure!(addresses.peek().is_some(), "give --admin, --bootstrap, or a --client-config with addresses");
    for address in addresses {
        let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        ensure!(has_port && !address.contains('/'), "'{address}' is not an address of the form host:port");
    }
    let client_config = global.client_config.as_deref().map(absolute).transpose()?;
    Ok(ClusterProfile { admin: global.admin.clone(), bootstrap: global.bootstrap.clone(), client_config })
}

fn list(file: &ProfileFile, format: Format) -> anyhow::Result<()> {
    let mut table = Table::new(&["profile", "default", "admin", "bootstrap", "client settings"]);
    let mut objects: Vec<Value> = Vec::new();
    for (name, ClusterProfile { admin, bootstrap, client_config }) in &file.profiles {
        let is_default = file.default.as_ref() == Some(name);
        let path = client_config.as_ref().map(|path| path.display().to_string());
        objects.push(json!({
            "name": name, "default": is_default, "admin": admin, "bootstrap": bootstrap, "client_config": path,
        }));
        let is_default = if is_default { "yes" } else { "no" }.to_string();
        table.row(vec![name.clone(), is_default, or_dash(admin.as_ref()), or_dash(bootstrap.as_ref()), or_dash(path)]);
    }
    match format {
        Format::Json => output::json(&json!({ "profiles": objects })),
        Format::Table if objects.is_empty() => {
            output::line("there are no profiles; `highwater profile add NAME --admin HOST:PORT` makes one")
        }
        Format::Table => table.print(),
    }
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_valid =
        text.starts_with(char::is_alphanumeric) && text.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    is_valid.then(|| text.to_string()).ok_or("a name has letters, digits and . _ -, and begins with a letter or digit")
}

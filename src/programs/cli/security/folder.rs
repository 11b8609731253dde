//! The folder that `security init` writes, and from which later commands issue certificates and tokens.

use super::authority::{Authority, Certified};
use super::client_files::{ClientFiles, ClientLogin};
use super::files::{self, NewFolder, read_text};
use super::plan::{Node, Plan, Port};
use super::{secret, token_files};
use anyhow::{Context, ensure};
use highwater_admin_api::role::Grant;
use highwater_platform::disk;
use highwater_security::sasl::{keys, users_file};
use std::path::{Path, PathBuf};

pub(crate) const CERTIFICATE_DAYS: u16 = 730;
pub(crate) const CRL: &str = "crl.pem";
/// The folder with a copy of each certificate, by which it can be revoked later.
pub(crate) const ISSUED: &str = "issued";
const PLAN: &str = "plan.json";
const TOKENS: &str = "admin-tokens";
const DELEGATION_KEY: &str = "delegation-token.key";

pub(crate) struct SecurityFolder {
    pub root: PathBuf,
    pub plan: Plan,
}

impl SecurityFolder {
    /// Writes a new folder. Also returns the first user's settings for printing. `grant` is that of the user's token.
    pub(crate) fn init(dir: &Path, plan: Plan, days: u16, grant: Grant) -> anyhow::Result<(SecurityFolder, String)> {
        let new = NewFolder::create(dir)?;
        let ca = Authority::generate()?;
        let password = secret::generate()?;
        new.write("ca.key", &ca.key)?;
        new.write("ca.pem", &ca.certificate)?;
        new.write(DELEGATION_KEY, &secret::generate()?)?;
        new.write("users", &users_file::lines(&plan.user, &keys::for_all_mechanisms(&password)))?;
        let token = token_files::issue(&[new.path.join(TOKENS)], &plan.user, grant)?;
        let this = SecurityFolder { root: new.path, plan };
        files::replace(&this.root.join(CRL), &this.revocation_lists()?)?;
        for node in &this.plan.nodes {
            this.write_node(node, &this.node_folder(node.id), days)?;
        }
        let user = &this.plan.user;
        let login = ClientLogin::Password { user, password: &password };
        let printable = this.write_client(user, &this.client_folder(user), days, login, Some(&token))?;
        this.save_plan()?;
        Ok((this, printable))
    }

    pub(crate) fn open(dir: &Path) -> anyhow::Result<SecurityFolder> {
        let path = dir.join(PLAN);
        let text = read_text(&path).context("this needs a folder that `highwater security init` wrote (--dir)")?;
        let plan = serde_json::from_str(&text).with_context(|| path.display().to_string())?;
        Ok(SecurityFolder { root: dir.canonicalize()?, plan })
    }

    pub(crate) fn node_folder(&self, id: i32) -> PathBuf {
        self.root.join(format!("node-{id}"))
    }

    pub(crate) fn client_folder(&self, name: &str) -> PathBuf {
        self.root.join("clients").join(name)
    }

    /// Returns the folder in which a node's configuration expects its files.
    pub(crate) fn installed_folder(&self, id: i32) -> PathBuf {
        self.plan.install_dir.clone().unwrap_or_else(|| self.node_folder(id))
    }

    pub(crate) fn delegation_key(&self) -> anyhow::Result<String> {
        Ok(read_text(&self.root.join(DELEGATION_KEY))?.trim().to_string())
    }

    /// Returns the tokens file, and its copies in the nodes' folders.
    pub(crate) fn token_files(&self) -> Vec<PathBuf> {
        let copies = self.plan.nodes.iter().map(|node| self.node_folder(node.id).join(TOKENS));
        std::iter::once(self.root.join(TOKENS)).chain(copies.filter(|path| disk::exists(path))).collect()
    }

    /// Writes the files of a new node, or new files for a known one.
    pub(crate) fn issue_node(&mut self, id: i32, hosts: Vec<String>, out: &Path, days: u16) -> anyhow::Result<()> {
        match self.plan.nodes.iter_mut().find(|node| node.id == id) {
            Some(_) if hosts.is_empty() => {}
            Some(known) => known.hosts = hosts,
            None => self.plan.add(id, hosts)?,
        }
        self.write_node(self.plan.node(id)?, out, days)?;
        self.save_plan()
    }

    /// Writes a client's credentials and settings, and returns the settings for printing.
    pub(crate) fn write_client(
        &self,
        name: &str,
        out: &Path,
        days: u16,
        login: ClientLogin<'_>,
        token: Option<&str>,
    ) -> anyhow::Result<String> {
        let authority = self.authority()?;
        let folder = NewFolder::create(out)?;
        if matches!(login, ClientLogin::Certificate) {
            let Certified { certificate, key } = authority.client(name, days)?;
            self.keep_copy(&authority, &certificate)?;
            folder.write("client.pem", &certificate)?;
            folder.write("client.key", &key)?;
            folder.write("keystore.pem", &(key + &certificate))?;
        }
        let port = if matches!(login, ClientLogin::Certificate) { Port::Ssl } else { Port::Sasl };
        let (bootstrap, admin) = (self.plan.addresses(port), self.plan.addresses(Port::Admin));
        let files = ClientFiles { folder: &folder, bootstrap, admin, login, token };
        files.write(&authority.certificate)?;
        Ok(files.printable())
    }

    fn write_node(&self, node: &Node, out: &Path, days: u16) -> anyhow::Result<()> {
        ensure!(!node.hosts.is_empty(), "node {0} needs a host, such as {0}=kafka-{0}.example.org", node.id);
        let authority = self.authority()?;
        let Certified { certificate, key } = authority.node(node.id, &node.hosts, days)?;
        let config = self.plan.node_config(node, &self.installed_folder(node.id), &self.delegation_key()?);
        let mut texts = vec![("node.pem", certificate.clone()), ("node.key", key), ("highwater.toml", config)];
        texts.push((CRL, self.revocation_lists()?));
        for shared in ["ca.pem", "users", TOKENS] {
            texts.push((shared, read_text(&self.root.join(shared))?));
        }
        let folder = NewFolder::create(out)?;
        self.keep_copy(&authority, &certificate)?;
        texts.iter().try_for_each(|(name, text)| folder.write(name, text))
    }

    fn keep_copy(&self, authority: &Authority, certificate: &str) -> anyhow::Result<()> {
        let (issued, copies) = (authority.recognize(certificate)?, self.root.join(ISSUED));
        disk::private::create_folder(&copies).with_context(|| format!("cannot create {}", copies.display()))?;
        files::replace(&copies.join(format!("{}-{}.pem", issued.name, issued.serial())), certificate)
    }

    /// Returns the text of `crl.pem`, or an empty list if the folder has none yet.
    pub(crate) fn revocation_lists(&self) -> anyhow::Result<String> {
        let path = self.root.join(CRL);
        if disk::exists(&path) { read_text(&path) } else { self.authority()?.revoke("", &[]) }
    }

    pub(super) fn authority(&self) -> anyhow::Result<Authority> {
        let (certificate, key) = (read_text(&self.root.join("ca.pem"))?, read_text(&self.root.join("ca.key"))?);
        Authority::load(Certified { certificate, key }).with_context(|| self.root.display().to_string())
    }

    fn save_plan(&self) -> anyhow::Result<()> {
        files::replace(&self.root.join(PLAN), &serde_json::to_string_pretty(&self.plan)?)
    }
}

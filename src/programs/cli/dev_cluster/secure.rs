//! `highwater dev --secure`: the folder `security` inside a dev cluster's folder, as `security init` writes it.

use crate::security::folder::{CERTIFICATE_DAYS, CRL, SecurityFolder};
use crate::security::plan::Plan;
use highwater_admin_api::role::{Grant, Role};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const USER: &str = "admin";

pub fn folder(root: &Path) -> PathBuf {
    root.join("security")
}

/// Returns the folder with the settings of the super user.
pub fn client_folder(root: &Path) -> PathBuf {
    folder(root).join("clients").join(USER)
}

pub fn init(root: &Path, nodes: u16, port: u16) -> anyhow::Result<()> {
    let (user, data_dir) = (USER.to_string(), root.to_path_buf());
    let mut plan = Plan { user, port, install_dir: None, data_dir, initial_nodes: nodes.into(), nodes: Vec::new() };
    (1..=nodes).try_for_each(|node| plan.add(node.into(), vec!["127.0.0.1".into(), "localhost".into()]))?;
    let grant = Grant { role: Role::Admin, reads_records: true };
    let (security, _) = SecurityFolder::init(&folder(root), plan, CERTIFICATE_DAYS, grant)?;
    // `dev` writes its own configuration for each node, and a second one would only mislead.
    for node in &security.plan.nodes {
        highwater_platform::disk::remove_file(&security.node_folder(node.id).join("highwater.toml"))?;
    }
    Ok(())
}

/// Issues the certificate of an added node, unless an interrupted attempt has done so.
pub fn add_node(root: &Path, node: u16) -> anyhow::Result<()> {
    let mut security = SecurityFolder::open(&folder(root))?;
    let out = security.node_folder(node.into());
    if security.plan.node(node.into()).is_err() {
        security.issue_node(node.into(), vec!["127.0.0.1".into(), "localhost".into()], &out, CERTIFICATE_DAYS)?;
        highwater_platform::disk::remove_file(&out.join("highwater.toml"))?;
    }
    Ok(())
}

/// The parts of a node's configuration that make it secure.
pub(crate) struct SecureConfig {
    pub network_sections: String,
    pub broker_configs: BTreeMap<String, String>,
}

pub(crate) fn config(root: &Path, node: u16) -> anyhow::Result<SecureConfig> {
    let security = SecurityFolder::open(&folder(root))?;
    let files = security.node_folder(node.into());
    // An old folder has no revocation list.
    let has_crl = highwater_platform::disk::exists(&files.join(CRL));
    Ok(SecureConfig {
        network_sections: security.plan.node(node.into())?.network_sections(&files, has_crl),
        broker_configs: security.plan.broker_configs(&files, &security.delegation_key()?),
    })
}

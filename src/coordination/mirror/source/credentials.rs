//! The credentials of links: files in one directory of each node, in the formats of `--client-config`.
//!
//! A link stores only a file's name. So an admin call can neither read a secret nor make the node open another file.
//!
//! In the image, a secret would reach snapshots and every node's disk.

use super::error::{SourceError, printable};
use highwater_config::mirror::CREDENTIALS_DIR;
use highwater_config::node::NodeConfig;
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_platform::{disk, threads};
use highwater_security::client_settings::ClientSettings;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const DEFAULT_DIR: &str = "mirror-credentials";
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 200;

#[derive(Clone, Debug)]
pub(crate) struct CredentialsDir(Arc<Path>);

impl CredentialsDir {
    pub(crate) fn of(config: &NodeConfig) -> CredentialsDir {
        match config.kafka.text(CREDENTIALS_DIR) {
            "" => CredentialsDir::at(config.data_dir.join(DEFAULT_DIR)),
            path => CredentialsDir::at(path.into()),
        }
    }

    fn at(path: PathBuf) -> CredentialsDir {
        CredentialsDir(path.into())
    }

    /// Reads a link's file. Each login reads it again, so a new password or token needs no restart.
    pub(crate) async fn load(&self, link: &LinkSettings) -> Result<ClientSettings, SourceError> {
        let Some(name) = link.credentials.clone() else { return Ok(ClientSettings::default()) };
        let (directory, bootstrap) = (self.clone(), link.bootstrap.clone());
        let read = threads::spawn_blocking(move || directory.read(&name, &bootstrap)).await;
        read.unwrap_or_else(|error| Err(error.to_string()))
            .map_err(|reason| SourceError::Credentials(printable(reason)))
    }

    /// Returns the path of a link's file. Blocks.
    pub(crate) fn find(&self, name: &str) -> Result<PathBuf, String> {
        let directory = self.0.display();
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.starts_with('.') || !name.chars().all(is_allowed) {
            return Err(format!(
                "credentials are named by a file's name without a path; put the file into {directory} on every node, or \
                 set {CREDENTIALS_DIR}"
            ));
        }
        let candidates = ["", ".properties", ".toml"].map(|ending| self.0.join(format!("{name}{ending}")));
        let Some(path) = candidates.into_iter().find(|path| disk::exists(path)) else {
            return Err(format!(
                "there is no file '{name}' in {directory}; every node needs the link's credentials there"
            ));
        };
        if disk::len(&path).is_ok_and(|bytes| bytes > FILE_BYTES_MAX) {
            return Err(format!("{} is too large for client settings", path.display()));
        }
        Ok(path)
    }

    fn read(&self, name: &str, bootstrap: &[String]) -> Result<ClientSettings, String> {
        let settings = ClientSettings::read(&self.find(name)?).map_err(|error| format!("{error:#}"))?;
        // Otherwise a link to a server of the caller's choice would send it the password.
        if let Some(other) = settings.unlisted_server(bootstrap) {
            return Err(format!("the credentials '{name}' are for other bootstrap addresses than {other}"));
        }
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_the_directory_are_read_and_only_for_their_addresses() {
        let root = tempfile::tempdir().unwrap();
        let directory = CredentialsDir::at(root.path().join("in"));
        disk::create_dir_all(&directory.0).unwrap();
        let text = "bootstrap = 'a:1, b:2'\nprotocol = 'SASL_PLAINTEXT'\nuser = 'ann'\npassword = 'hunter2'";
        for path in ["in/old.toml", "outside.toml"] {
            disk::write_atomic(&root.path().join(path), text.as_bytes()).unwrap();
        }
        let read =
            |name: &str, address: &str| directory.read(name, &[address.to_string()]).map(|it| it.login.is_some());
        assert_eq!((read("old", "B:2"), read("old.toml", "a:1")), (Ok(true), Ok(true)));
        assert!(read("old", "c:3").unwrap_err().contains("other bootstrap addresses"));
        for name in ["../outside.toml", root.path().join("outside.toml").to_str().unwrap(), "..", ""] {
            assert!(read(name, "a:1").unwrap_err().contains("without a path"), "{name}");
        }
        assert!(read("new", "a:1").unwrap_err().contains("every node needs"));
    }
}

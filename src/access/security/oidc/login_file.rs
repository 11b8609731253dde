//! The private file in which `highwater login` keeps its tokens, with the cluster that each belongs to.
//!
//! A reader needs no lock, because the file is replaced in one step. No error quotes the file's content, and no type
//! with a token has `Debug`.

use anyhow::{Context, anyhow, ensure};
use highwater_platform::disk::{self, FolderLock};
use highwater_platform::{clock, threads};
use oauth2::url::Url;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

/// A further login replaces the oldest.
const LOGINS_MAX: usize = 100;
const FILE_BYTES_MAX: u64 = 64 << 20;
const LOCK_PAUSE: Duration = Duration::from_millis(20);
/// Longer than the one request to the issuer that a holder of the lock makes.
pub const LOCK_PATIENCE: Duration = Duration::from_secs(6);

#[derive(Clone)]
pub struct LoginFile {
    pub directory: PathBuf,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SavedLogin {
    pub cluster: LoginScope,
    /// The principal that the cluster saw in the first token.
    pub name: String,
    pub issuer: String,
    pub client_id: String,
    pub token_endpoint: Url,
    pub revocation_endpoint: Option<Url>,
    pub tokens: SavedTokens,
}

/// The only addresses that may get a login's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginScope {
    pub admin: Vec<String>,
    pub bootstrap: Vec<String>,
    pub trust: TrustedCas,
}

/// The CAs that vouch for the addresses. Behind a tunnel, two clusters can have the same address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrustedCas {
    System,
    File(PathBuf),
    /// Those of a file of client settings that has no key `ca`.
    ClientSettings(PathBuf),
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SavedTokens {
    pub access: String,
    pub refresh: Option<String>,
    /// Times by this machine's clock, in milliseconds since 1970.
    pub renew_at_ms: i64,
    pub expiry_ms: i64,
}

/// The file, while no other command can change it.
pub struct LockedLoginFile<'a> {
    file: &'a LoginFile,
    _lock: FolderLock,
}

impl LoginFile {
    pub fn path(&self) -> PathBuf {
        self.directory.join("tokens.json")
    }

    /// Returns the logins, the oldest first. A user who has no file, or may not look for it, has none.
    pub fn read(&self) -> anyhow::Result<Vec<SavedLogin>> {
        let path = self.path();
        let read = || {
            ensure!(disk::len(&path)? <= FILE_BYTES_MAX, "the file is too large");
            let Some(bytes) = disk::read_file(&path)? else { return Ok(Vec::new()) };
            serde_json::from_slice(&bytes).map_err(|_| anyhow!("the file is damaged"))
        };
        if !disk::exists(&path) {
            return Ok(Vec::new());
        }
        read().with_context(|| format!("cannot read the saved logins in {}", path.display()))
    }

    /// Blocks for `patience` at most.
    pub fn lock(&self, patience: Duration) -> anyhow::Result<LockedLoginFile<'_>> {
        let deadline = clock::now() + patience;
        let acquire = || loop {
            match FolderLock::acquire(&self.directory) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ensure!(clock::now() < deadline, "another command holds the lock; try again");
                    threads::sleep(LOCK_PAUSE);
                }
                acquired => return Ok(LockedLoginFile { file: self, _lock: acquired? }),
            }
        };
        let locked = disk::private::create_folder(&self.directory).map_err(Into::into).and_then(|()| acquire());
        locked.with_context(|| format!("cannot lock the saved logins in {}", self.directory.display()))
    }
}

impl LockedLoginFile<'_> {
    /// Replaces the file, or removes it with the last login. The new file is private, whatever mode the old one had.
    pub fn write(&self, logins: &[SavedLogin]) -> anyhow::Result<()> {
        let path = self.file.path();
        let staged = path.with_added_extension("new");
        let write = || {
            disk::remove_file(&staged)?;
            if logins.is_empty() {
                disk::remove_file(&path)?;
            } else {
                let newest = &logins[logins.len().saturating_sub(LOGINS_MAX)..];
                disk::private::create_file(&staged, &serde_json::to_vec_pretty(newest)?)?;
                disk::rename(&staged, &path)?;
            }
            anyhow::Ok(disk::sync_dir(&self.file.directory)?)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}

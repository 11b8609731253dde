//! The file of admin tokens. Each line is `NAME ROLE sha256:HEX`, where the role may end with `+records`.
//!
//! A fast hash without a salt is enough, because a token is random and too long to guess.

use crate::role::Grant;
use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use highwater_platform::disk::{self, PathKind};
use highwater_platform::threads;
use highwater_security::sasl::keys;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

const RELOAD_EVERY: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Returns the line of the file that admits `token`.
pub fn line(name: &str, grant: Grant, token: &str) -> String {
    format!("{name} {grant} sha256:{}\n", hash(token))
}

fn hash(token: &str) -> String {
    digest::digest(&digest::SHA256, token.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[derive(PartialEq)]
struct StoredToken {
    name: String,
    grant: Grant,
    hash: String,
}

/// The content of the file at one time.
#[derive(Default, PartialEq)]
pub struct Tokens {
    stored: Vec<StoredToken>,
    /// The first fault of the file. Its valid lines still count, so a typing error never keeps a revoked token alive.
    fault: Option<String>,
}

impl Tokens {
    /// Reads the file, which must have no fault now, and follows its changes until the result is dropped.
    pub fn follow(path: &Path) -> Result<Arc<ArcSwap<Tokens>>, String> {
        let tokens = Tokens::read(path);
        if let Some(fault) = tokens.fault {
            return Err(format!("{}: {fault}", path.display()));
        }
        let tokens = Arc::new(ArcSwap::from_pointee(tokens));
        tokio::spawn(reload(path.to_path_buf(), Arc::downgrade(&tokens)));
        Ok(tokens)
    }

    /// Returns the name and role of a token. Compares it with every line, in constant time.
    pub fn find(&self, token: &str) -> Option<(String, Grant)> {
        let hash = hash(token);
        let mut found = None;
        for stored in &self.stored {
            if keys::are_equal(stored.hash.as_bytes(), hash.as_bytes()) {
                found = Some(stored);
            }
        }
        found.map(|stored| (stored.name.clone(), stored.grant))
    }

    fn read(path: &Path) -> Tokens {
        let read = || {
            if disk::path_kind(path)? != PathKind::File || disk::len(path)? > FILE_BYTES_MAX {
                return Err(io::Error::other(format!("it must be a file of at most {FILE_BYTES_MAX} bytes")));
            }
            disk::read_file(path)
        };
        match read() {
            Ok(bytes) => Tokens::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default())),
            Err(error) => Tokens { stored: Vec::new(), fault: Some(format!("cannot read the file: {error}")) },
        }
    }

    fn parse(text: &str) -> Tokens {
        let mut tokens = Tokens::default();
        let lines = (1..).zip(text.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            match parse_line(line) {
                Ok(stored) => tokens.stored.push(stored),
                // The line is not quoted, because somebody may have put a token itself there.
                Err(reason) => tokens.fault = tokens.fault.or(Some(format!("line {number}: {reason}"))),
            }
        }
        tokens
    }
}

fn parse_line(line: &str) -> Result<StoredToken, &'static str> {
    const FORM: &str = "expected NAME ROLE sha256:HEX; `highwater security token` writes such lines";
    let [name, grant, hash] = line.split_whitespace().collect::<Vec<_>>()[..] else { return Err(FORM) };
    let hash = hash.strip_prefix("sha256:").filter(|hex| hex.len() == 64 && hex.bytes().all(|c| c.is_ascii_hexdigit()));
    Ok(StoredToken { name: name.into(), grant: grant.parse()?, hash: hash.ok_or(FORM)?.to_ascii_lowercase() })
}

async fn reload(path: PathBuf, current: Weak<ArcSwap<Tokens>>) {
    loop {
        tokio::time::sleep(RELOAD_EVERY).await;
        let file = path.clone();
        let read = threads::spawn_blocking(move || Tokens::read(&file)).await;
        let (Ok(tokens), Some(current)) = (read, current.upgrade()) else { return };
        if **current.load() != tokens {
            let (path, count) = (path.display(), tokens.stored.len());
            match &tokens.fault {
                None => logging::info!("{path} changed; {count} admin tokens are valid now"),
                Some(fault) => logging::warn!("{path}: {fault}; {count} admin tokens are valid now"),
            }
            current.store(Arc::new(tokens));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::Role;

    #[test]
    fn valid_lines_count_beside_a_wrong_one_which_is_not_quoted() {
        let tokens =
            Tokens::parse(&format!("# note\n\nbob admin hunter2\n{}", line("ann", Role::Viewer.into(), "secret")));
        assert_eq!(tokens.find("secret"), Some(("ann".into(), Role::Viewer.into())));
        for wrong in ["hunter2", "", "secre", &hash("secret")] {
            assert_eq!(tokens.find(wrong), None, "{wrong}");
        }
        let fault = tokens.fault.unwrap();
        assert!(fault.starts_with("line 3") && !fault.contains("hunter2"), "{fault}");
    }
}

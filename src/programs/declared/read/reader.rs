//! The state of reading, and the parts that our format and Strimzi's share: configs, quotas and passwords.

use super::files;
use super::node::{Node, Value};
use crate::declaration::{Declaration, Owner};
use crate::error::{Mistake, Place};
use highwater_cli::{quota, user};
use highwater_metadata::access::quota::QuotaEntity;
use highwater_quota::entity;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

#[derive(Default)]
pub(super) struct Reader {
    pub declared: Declaration,
    pub mistakes: Vec<Mistake>,
    /// The directory of the file that is being read. Relative paths begin there.
    pub directory: PathBuf,
    /// The directory of `--secrets`.
    pub secrets: Option<PathBuf>,
    pub bytes_left: usize,
    /// The files of schemas and passwords. They declare nothing, even if their names end in `.json`.
    pub attachments: BTreeSet<PathBuf>,
}

impl Reader {
    /// Reads each item of a list, and goes on after a mistake.
    pub(super) fn each(&mut self, list: Option<&Node>, read: impl Fn(&mut Reader, &Node) -> Result<(), Mistake>) {
        match list.map_or(Ok(&[][..]), Node::items) {
            Ok(items) => items.iter().for_each(|item| {
                let done = read(self, item);
                self.mistakes.extend(done.err());
            }),
            Err(mistake) => self.mistakes.push(mistake),
        }
    }

    /// A list of values stands for their texts with commas between them.
    pub(super) fn configs(&mut self, owner: &Owner, map: Option<&Node>) -> Result<(), Mistake> {
        for entry in map.map_or(Ok(&[][..]), Node::entries)? {
            let value = match &*entry.value.value {
                Value::List(items) => items.iter().map(Node::text).collect::<Result<Vec<_>, _>>()?.join(","),
                _ if entry.value.is_null() => {
                    return Err(entry
                        .place
                        .mistake(format!("{:.100} has no value; write '' for an empty one", entry.key)));
                }
                _ => entry.value.text()?.to_string(),
            };
            let added = self.declared.add_value(owner, &entry.key, &value, &entry.place);
            self.mistakes.extend(added.err());
        }
        Ok(())
    }

    /// Adds the rates of an entity, by Kafka's names.
    pub(super) fn quota(
        &mut self,
        entity: &QuotaEntity,
        rates: &[(&str, &Node)],
        place: &Place,
    ) -> Result<(), Mistake> {
        let name =
            |wanted| entity::parts(entity).find(|(kind, _)| *kind == wanted).map(|(_, name)| name.unwrap_or("").into());
        let owner = Owner::Quota([entity::USER, entity::CLIENT_ID, entity::IP].map(name));
        self.declared.add_owner(&owner, place)?;
        for (name, node) in rates {
            let (_, rate) =
                quota::name_and_rate(&format!("{name}={}", node.text()?)).map_err(|why| node.place.mistake(why))?;
            entity::check_values(entity, &[(name.to_string(), Some(rate))]).map_err(|why| node.place.mistake(why))?;
            self.declared.add_value(&owner, name, &rate.to_string(), &node.place)?;
        }
        Ok(())
    }

    /// Reads a file that a declaration names.
    pub(super) fn attachment(&mut self, path: &Path, place: &Place) -> Result<String, Mistake> {
        self.attachments.extend(path.canonicalize());
        files::read_text(Some(path), &mut self.bytes_left).map_err(|reason| place.mistake(reason))
    }

    pub(super) fn password_in(&mut self, path: &Path, place: &Place) -> Result<String, Mistake> {
        checked_password(&self.attachment(path, place)?, &path.display().to_string(), place)
    }

    /// Returns the path of a key of a Kubernetes Secret. It is `None` without `--secrets`, or if it would lie elsewhere.
    pub(super) fn secret_path(&self, name: &str, key: &str) -> Option<PathBuf> {
        let is_plain = |part: &str| matches!(Vec::from_iter(Path::new(part).components())[..], [Component::Normal(_)]);
        (is_plain(name) && is_plain(key)).then_some(self.secrets.as_ref()?.join(name).join(key))
    }

    /// Returns the password in the Secret that Strimzi generates for a user, if `--secrets` has that.
    pub(super) fn generated_password(&mut self, user: &str, place: &Place) -> Result<Option<String>, Mistake> {
        let path = self.secret_path(user, "password").filter(|path| path.exists());
        path.map(|path| self.password_in(&path, place)).transpose()
    }
}

pub(super) fn checked_password(text: &str, source: &str, place: &Place) -> Result<String, Mistake> {
    let password = text.trim_end_matches(['\r', '\n']);
    user::check_password(password).map_err(|error| place.mistake(format!("{source}: {error}")))?;
    Ok(password.into())
}

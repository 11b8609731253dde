//! Finds the keys of a user. An unknown user gets decoy keys, so that the login looks like one with a wrong password.

use super::error::Refusal;
use super::keys;
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_metadata::image::Image;
use std::collections::BTreeMap;

pub(crate) struct UserKeys {
    pub mechanism: ScramMechanism,
    pub credential: ScramCredential,
    is_decoy: bool,
}

impl UserKeys {
    /// Returns the keys of the wanted mechanism, or without one the user's strongest.
    pub(crate) fn find(image: &Image, user: &str, wanted: Option<ScramMechanism>) -> UserKeys {
        let choose = |all: &BTreeMap<ScramMechanism, ScramCredential>| {
            let (mechanism, credential) = wanted.map_or(all.last_key_value(), |wanted| all.get_key_value(&wanted))?;
            Some(UserKeys { mechanism: *mechanism, credential: credential.clone(), is_decoy: false })
        };
        // The decoy imitates the cost of a real user. It is made for known users too, so that both take the same time.
        let (mechanism, iterations) = match image.access.users.values().next().and_then(choose) {
            Some(model) => (model.mechanism, model.credential.iterations),
            None => (wanted.unwrap_or(ScramMechanism::Sha512), keys::ITERATIONS_DEFAULT),
        };
        let (salt, key) = (stable_salt(image, "user", user, mechanism), vec![0; keys::key_bytes(mechanism)]);
        let credential = ScramCredential { salt, iterations, stored_key: key.clone(), server_key: key };
        image.access.users.get(user).and_then(choose).unwrap_or(UserKeys { mechanism, credential, is_decoy: true })
    }

    /// Turns the outcome of a check against these keys into a result. A decoy never passes.
    pub(crate) fn judge<T>(&self, user: &str, passed: Option<T>) -> Result<T, Refusal> {
        if self.is_decoy {
            return Err(Refusal::UnknownUser(user.into()));
        }
        passed.ok_or_else(|| Refusal::WrongPassword(user.into()))
    }
}

/// Returns a salt that is the same on every broker and after every restart, as a stored salt is. It is derived from the
/// cluster's random id, which a client learns only after its login. `kind` keeps the salts of tokens and users apart.
pub(crate) fn stable_salt(image: &Image, kind: &str, name: &str, mechanism: ScramMechanism) -> Vec<u8> {
    let cluster = image.cluster_id.to_string();
    keys::salt_from(cluster.as_bytes(), format!("{kind},{},{name}", mechanism as u8).as_bytes())
}

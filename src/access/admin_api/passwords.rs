//! Turns a password into the keys that the admin API takes in its place.

use highwater_proto::admin::ScramKeys;
use highwater_security::sasl::keys;
use highwater_security::sasl::mechanism::Mechanism;

/// Derives the keys of a password for both mechanisms, with new salts.
pub fn new_keys(password: &str) -> Vec<ScramKeys> {
    let keys = keys::for_all_mechanisms(password).into_iter().map(|(mechanism, credential)| ScramKeys {
        mechanism: Mechanism::Scram(mechanism).name().to_string(),
        salt: credential.salt,
        iterations: credential.iterations,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
    });
    keys.collect()
}

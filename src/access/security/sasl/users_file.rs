//! The file of first users: on each line stored keys in the notation of RFC 5803, a blank, and the user's name.

use super::keys;
use super::mechanism::Mechanism;
use base64::prelude::{BASE64_STANDARD, Engine};
use highwater_config::definition::ConfigError;
use highwater_metadata::access::credential::{ScramCredential, ScramMechanism};
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::path::Path;

/// All first users must fit into one command of the metadata log.
pub(super) const USERS_MAX: usize = 100;
const LINE_FORMAT: &str = "SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY NAME";

pub(crate) type Users = Vec<(String, Vec<(ScramMechanism, ScramCredential)>)>;

/// Returns the lines of one user.
pub fn lines(user: &str, credentials: &[(ScramMechanism, ScramCredential)]) -> String {
    let line = |(mechanism, keys): &(ScramMechanism, ScramCredential)| {
        let [salt, stored, server] =
            [&keys.salt, &keys.stored_key, &keys.server_key].map(|bytes| BASE64_STANDARD.encode(bytes));
        format!("{}${}:{salt}${stored}:{server} {user}\n", Mechanism::Scram(*mechanism).name(), keys.iterations)
    };
    credentials.iter().map(line).collect()
}

pub(super) fn read(path: &str) -> Result<Users, ConfigError> {
    let users = match disk::read_file(Path::new(path)) {
        Ok(Some(bytes)) => parse(&String::from_utf8_lossy(&bytes)),
        Ok(None) => Err("the file does not exist; remove the setting if the cluster has its users".into()),
        Err(error) => Err(error.to_string()),
    };
    users.map_err(|reason| ConfigError(format!("cannot use highwater.initial.users.file {path}: {reason}")))
}

/// An error never repeats a line, because somebody may have written a password there.
fn parse(text: &str) -> Result<Users, String> {
    let mut users = BTreeMap::<String, BTreeMap<_, _>>::new();
    let numbered = (1..).zip(text.lines().map(str::trim));
    for (number, line) in numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let (user, mechanism, credential) = parse_line(line)
            .ok_or_else(|| format!("line {number} is not `{LINE_FORMAT}`, as `highwater security init` writes it"))?;
        let checked = keys::check_user_name(user).and(keys::check(mechanism, &credential));
        checked.map_err(|error| format!("line {number}: {error}"))?;
        if users.entry(user.into()).or_default().insert(mechanism, credential).is_some() {
            return Err(format!("line {number} repeats a user with the same mechanism"));
        }
    }
    if !(1..=USERS_MAX).contains(&users.len()) {
        return Err(format!("the file must hold 1 to {USERS_MAX} users, but holds {}", users.len()));
    }
    Ok(users.into_iter().map(|(user, credentials)| (user, credentials.into_iter().collect())).collect())
}

fn parse_line(line: &str) -> Option<(&str, ScramMechanism, ScramCredential)> {
    let (keys, user) = line.split_once(' ')?;
    let [mechanism, iterations, salt, stored, server] = keys.split(['$', ':']).collect::<Vec<_>>()[..] else {
        return None;
    };
    let Mechanism::Scram(mechanism) = Mechanism::parse(mechanism)? else { return None };
    let [salt, stored, server] = [salt, stored, server].map(|text| BASE64_STANDARD.decode(text).ok());
    let iterations = iterations.parse().ok()?;
    Some((
        user.trim(),
        mechanism,
        ScramCredential { salt: salt?, iterations, stored_key: stored?, server_key: server? },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_users_are_read_and_mistakes_name_their_line() {
        let credentials = keys::for_all_mechanisms("secret");
        let text = format!("# first users\n\n{}", lines("Mary $: Ann", &credentials));
        assert_eq!(parse(&text), Ok(vec![("Mary $: Ann".into(), credentials)]));
        for (wrong, reason) in [
            ("alice hunter2".into(), "line 1 is not"),
            (text.replace("$4096", "$1"), "line 3: the number of iterations"),
            (text.replace("SHA-256", "SHA-512"), "64 bytes"),
            (text.repeat(2), "line 7 repeats"),
            (String::new(), "holds 0"),
        ] {
            let error = parse(&wrong).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
        }
    }
}

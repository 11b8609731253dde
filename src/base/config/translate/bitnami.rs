//! Reads the variables and files that only the image bitnami/kafka has.

use super::settings::{Setting, Settings, read_text};
use crate::definition::items;
use crate::findings::Findings;
use highwater_platform::disk;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const PREFIXES: [&str; 14] = [
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_TLS_",
    "KAFKA_KRAFT_",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_MOUNTED_CONF_DIR",
];
const ORIGIN: &str = "the default of Bitnami's image";

pub(crate) fn is_own(variable: &str) -> bool {
    variable == "ALLOW_PLAINTEXT_LISTENER" || PREFIXES.iter().any(|prefix| variable.starts_with(prefix))
}

pub(crate) fn read(environment: &BTreeMap<String, String>, settings: &mut Settings, findings: &mut Findings) {
    // Files for the other images often have KAFKA_KRAFT_MODE or the like, and must not get Bitnami's default user.
    let is_sign = |variable: &String| {
        variable.starts_with("KAFKA_CFG_") || is_own(variable) && !variable.starts_with("KAFKA_KRAFT_")
    };
    settings.is_bitnami = environment.keys().any(is_sign);
    if !settings.is_bitnami {
        return;
    }
    let given = with_files(environment, findings);
    let value = |variable: &str| given.get(variable).map(String::as_str);
    let is_off = |variable| value(variable).is_some_and(|flag| ["no", "false", "0"].contains(&&*flag.to_lowercase()));
    if is_off("KAFKA_ENABLE_KRAFT") {
        settings.take("process.roles");
        settings.set_default("zookeeper.connect", "localhost:2181", "KAFKA_ENABLE_KRAFT");
    }
    if let Some(list) = value("KAFKA_INITIAL_CONTROLLERS") {
        // Each item ends with the id of a directory.
        let voters: Vec<&str> =
            items(list).map(|item| item.rsplit_once(':').map_or(item, |(voter, _)| voter)).collect();
        settings.set_default("controller.quorum.voters", &voters.join(","), "KAFKA_INITIAL_CONTROLLERS");
    }
    let protocols = protocols_in_use(settings);
    if is_off("ALLOW_PLAINTEXT_LISTENER") && protocols.iter().any(|protocol| protocol == "PLAINTEXT") {
        findings.error("ALLOW_PLAINTEXT_LISTENER forbids the PLAINTEXT listener of this node; secure it, or allow it");
    }
    let mounted = Path::new(value("KAFKA_MOUNTED_CONF_DIR").unwrap_or("/bitnami/kafka/config"));
    let find = |name: &str| {
        [mounted, Path::new("/opt/bitnami/kafka/config")]
            .into_iter()
            .map(|dir| dir.join(name))
            .find(|path| disk::exists(path))
    };
    let controllers = settings.get("controller.listener.names").and_then(|names| items(names).next());
    let of_controllers = protocol_of(settings, controllers.unwrap_or("CONTROLLER"));
    if protocols.iter().chain([&of_controllers]).any(|protocol| protocol.ends_with("SSL")) {
        read_tls(&given, find, settings, findings);
    } else if let Some(variable) = given.keys().find(|name| name.contains("_TLS_") || name.contains("_CERTIFICATE_")) {
        findings.warn(format!("{variable} protects nothing, because no listener speaks SSL or SASL_SSL"));
    }
    if value("KAFKA_CONTROLLER_PASSWORD").is_some() {
        findings.warn("KAFKA_CONTROLLER_PASSWORD is not used, because nodes do not log in to each other");
    }
    if protocols.iter().any(|protocol| protocol.starts_with("SASL")) {
        settings.set_default("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", ORIGIN);
        let mounted =
            find("kafka_jaas.conf").map(|path| Setting { value: path.display().to_string(), origin: ORIGIN.into() });
        settings.jaas_file = settings.jaas_file.take().or(mounted);
        read_users(&given, settings, findings);
    } else if value("KAFKA_CLIENT_USERS").is_some() {
        findings.warn("KAFKA_CLIENT_USERS protects nothing, because no listener speaks SASL");
    }
}

/// Returns the image's variables that have a value. `NAME_FILE` names a file with the value of `NAME`.
fn with_files(environment: &BTreeMap<String, String>, findings: &mut Findings) -> BTreeMap<String, String> {
    let mut given = BTreeMap::new();
    for (variable, value) in environment.iter().filter(|(variable, value)| is_own(variable) && !value.is_empty()) {
        match variable.strip_suffix("_FILE").filter(|name| *name != "KAFKA_TLS_TRUSTSTORE") {
            Some(name) => {
                let text = findings.keep(read_text(Path::new(value), variable)).unwrap_or_default();
                given.insert(name.to_string(), text.trim_end_matches(['\r', '\n']).to_string())
            }
            None => given.insert(variable.clone(), value.clone()),
        };
    }
    given
}

/// Returns the protocols of the listeners for clients, in capitals.
pub(crate) fn protocols_in_use(settings: &Settings) -> Vec<String> {
    let controllers = settings.get("controller.listener.names").unwrap_or("CONTROLLER");
    let listeners = settings.get("listeners").or(settings.get("advertised.listeners")).unwrap_or("PLAINTEXT://");
    let names = items(listeners).filter_map(|url| Some(url.split_once("://")?.0));
    let names = names.filter(|name| !items(controllers).any(|controller| controller.eq_ignore_ascii_case(name)));
    names.map(|name| protocol_of(settings, name)).collect()
}

fn protocol_of(settings: &Settings, listener: &str) -> String {
    let map = items(settings.get("listener.security.protocol.map").unwrap_or_default());
    let mapped =
        map.filter_map(|pair| pair.split_once(':')).find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
    mapped.map_or(listener, |(_, protocol)| protocol.trim()).to_uppercase()
}

fn read_tls(
    given: &BTreeMap<String, String>,
    find: impl Fn(&str) -> Option<PathBuf>,
    settings: &mut Settings,
    findings: &mut Findings,
) {
    let is_pem = given.get("KAFKA_TLS_TYPE").is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
    let file = |part: &str, pem: &str| find(&format!("certs/kafka.{part}.{}", if is_pem { pem } else { "jks" }));
    let trusted = given.get("KAFKA_TLS_TRUSTSTORE_FILE").map(PathBuf::from).or_else(|| file("truststore", "pem"));
    if let Some(path) = trusted {
        settings.set_default("ssl.truststore.location", &path.to_string_lossy(), ORIGIN);
    }
    match (file("keystore", "pem"), file("keystore", "key").filter(|_| is_pem)) {
        (Some(chain), Some(key)) => {
            for (name, path) in [("ssl.keystore.certificate.chain", chain), ("ssl.keystore.key", key)] {
                settings.set_default(name, &findings.keep(read_text(&path, ORIGIN)).unwrap_or_default(), ORIGIN);
            }
        }
        (Some(store), None) => settings.set_default("ssl.keystore.location", &store.to_string_lossy(), ORIGIN),
        (None, _) => {}
    }
    if let Some(password) = given.get("KAFKA_CERTIFICATE_PASSWORD") {
        for name in ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"] {
            settings.set_default(name, password, "KAFKA_CERTIFICATE_PASSWORD");
        }
    }
    for (variable, value) in given {
        match variable.strip_prefix("KAFKA_TLS_").and_then(|rest| rest.strip_suffix("CLIENT_AUTH")) {
            Some("") => settings.set_default("ssl.client.auth", value, variable),
            Some(listener) => {
                let listener = listener.trim_end_matches('_').to_lowercase();
                settings.set_default(&format!("listener.name.{listener}.ssl.client.auth"), value, variable);
            }
            None => {}
        }
    }
    settings.set_default("ssl.client.auth", "required", ORIGIN);
}

fn read_users(given: &BTreeMap<String, String>, settings: &mut Settings, findings: &mut Findings) {
    let list = |variable: &str, default: &'static str| -> Vec<String> {
        let text = given.get(variable).map_or(default, String::as_str);
        text.split([',', ';', ' ']).filter(|item| !item.is_empty()).map(str::to_string).collect()
    };
    let has_jaas =
        settings.jaas_file.is_some() || settings.by_name.keys().any(|name| name.ends_with("sasl.jaas.config"));
    if !given.contains_key("KAFKA_CLIENT_PASSWORDS") {
        if has_jaas && !given.contains_key("KAFKA_CLIENT_USERS") {
            return;
        }
        findings.warn("clients log in with the public password of Bitnami's image; set KAFKA_CLIENT_PASSWORDS");
    }
    let (users, passwords) = (list("KAFKA_CLIENT_USERS", "user"), list("KAFKA_CLIENT_PASSWORDS", "bitnami"));
    if users.len() != passwords.len() {
        findings.error("KAFKA_CLIENT_PASSWORDS must have one password for each user in KAFKA_CLIENT_USERS");
    }
    // Tools log in with the brokers' user, too. A client user of the same name wins.
    let brokers = given.get("KAFKA_INTER_BROKER_PASSWORD").map(|password| {
        (given.get("KAFKA_INTER_BROKER_USER").map_or("user", String::as_str).to_string(), password.clone())
    });
    settings.image_users = brokers.into_iter().chain(users.into_iter().zip(passwords)).collect();
}

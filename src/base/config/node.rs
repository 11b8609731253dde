//! The configuration of one node, made of the dotted keys that `sources` has merged.

use super::broker::BrokerConfigs;
use super::declared_topics::{self, DeclaredTopic};
use super::definition::{ConfigError, items, unknown};
use super::existing_cluster::ExistingCluster;
use super::findings::Findings;
use super::general::{DEFAULT_REPLICATION_FACTOR, NUM_PARTITIONS};
use super::keys::{self, FIXED_LISTENERS, INITIAL_USERS, SCHEMA_LISTENER};
use super::listener::secrets_below;
use super::secret::Secret;
use super::tier::TierConfig;
use super::tls::{CLIENT_AUTH, ClientAuth, FlatKeys, TlsConfig};
use highwater_ids::{BrokerId, ClusterId};
use std::collections::BTreeMap;
use std::path::PathBuf;

pub use super::listener::{ListenerConfig, host_and_port};

/// The whole configuration of one node, validated.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeConfig {
    pub node_id: BrokerId,
    pub data_dir: PathBuf,
    /// The folders for the logs of partitions. If there are none, the logs lie in `data_dir`.
    pub log_dirs: Vec<PathBuf>,
    pub is_broker: bool,
    pub is_controller: bool,
    pub rack: Option<String>,
    pub kafka_listeners: Vec<ListenerConfig>,
    pub replica_listener: ListenerConfig,
    pub cluster_listener: ListenerConfig,
    pub admin_listener: ListenerConfig,
    /// The port of the schema registry's REST API. Only a broker opens it.
    pub schema_listener: Option<ListenerConfig>,
    pub tls: TlsConfig,
    /// The initial controllers: (node id, cluster address). The same list on every node.
    pub controllers: Vec<(BrokerId, String)>,
    /// The cluster addresses of the initial controllers, if their ids are not known. Then `controllers` is empty.
    pub bootstrap_controllers: Vec<String>,
    /// Whether the program that started this node has just created all nodes. No earlier cluster can then call it.
    pub is_new_cluster: bool,
    /// If this is set, an empty node takes no part in forming a cluster.
    pub existing_cluster: Option<ExistingCluster>,
    /// The topics that a broker creates at its start, if they are missing.
    pub topics: BTreeMap<String, DeclaredTopic>,
    /// The passwords of users that the cluster creates once.
    pub initial_users: BTreeMap<String, Secret>,
    /// Broker configs under Kafka's names, validated.
    pub kafka: BrokerConfigs,
}

/// Each log folder has threads of its own, and a share of the open files.
const LOG_DIRS_MAX: usize = 64;

impl NodeConfig {
    /// Returns the partitions and replicas of topics that this broker creates by itself. −1 leaves the choice to the
    /// controller. As in Kafka, the values of a node that is only a broker count, because controllers often have none.
    pub fn own_topic_defaults(&self) -> (i32, i16) {
        let partitions = self.kafka.explicit(NUM_PARTITIONS).filter(|_| !self.is_controller);
        let replicas = self.kafka.explicit(DEFAULT_REPLICATION_FACTOR).filter(|_| !self.is_controller);
        (partitions.unwrap_or(-1), replicas.filter(|count| *count > 0).unwrap_or(-1))
    }

    /// Returns the only cluster that this node may belong to, if its configuration names one.
    pub fn named_cluster(&self) -> Option<ClusterId> {
        match self.existing_cluster? {
            ExistingCluster::Any => None,
            ExistingCluster::Named(id) => Some(id),
        }
    }

    /// Returns the listeners on which clients log in.
    pub fn client_listeners(&self) -> impl Iterator<Item = &ListenerConfig> {
        self.kafka_listeners.iter().chain(&self.schema_listener)
    }

    /// Returns the settings of tiered storage, if the node has a bucket.
    pub fn tier(&self) -> Option<TierConfig> {
        TierConfig::of(&self.kafka).ok().flatten()
    }

    /// Returns the folders that hold the logs of partitions: at least one.
    pub fn log_folders(&self) -> &[PathBuf] {
        if self.log_dirs.is_empty() { std::slice::from_ref(&self.data_dir) } else { &self.log_dirs }
    }
}

/// Checks all keys. A default stands in for each faulty value, so that the later checks find their problems too.
pub(super) fn assemble(mut flat: FlatKeys, findings: &mut Findings) -> NodeConfig {
    let kafka = broker_configs(&mut flat, findings);
    flat.retain(|key, _| findings.keep(keys::check(key)).is_some());
    let text = |key: &str| flat.get(key).map(String::as_str);
    let node_id = findings.keep(node_id(text("node_id"))).unwrap_or_default();
    if text("data_dir").is_none() {
        findings.error("data_dir is missing: name the folder that is to hold this node's data");
    }
    let (is_broker, is_controller) =
        findings.keep(roles(text("roles").unwrap_or("broker,controller"))).unwrap_or((true, true));
    let [replica_listener, cluster_listener, admin_listener] = FIXED_LISTENERS.map(|(name, port)| {
        let listener =
            ListenerConfig::of(&flat, name, name.trim_end_matches("_listener"), &format!("127.0.0.1:{port}"));
        findings.keep(listener).unwrap_or_default()
    });
    let tls = findings.keep(TlsConfig::of(&flat)).unwrap_or_default();
    let admin_listener = findings.keep(admin_listener.secured_admin(&flat, &tls.files)).unwrap_or_default();
    let client_auth = ClientAuth::parse(CLIENT_AUTH.name(), kafka.text(CLIENT_AUTH));
    let client_auth = findings.keep(client_auth).unwrap_or_default();
    let kafka_listener = |name: &String| {
        let key = format!("listeners.{name}");
        let listener = ListenerConfig::of(&flat, &key, name, "127.0.0.1:9092")?;
        listener.secured(&flat, &key, &tls.files, client_auth)?.with_logins(&flat, &key)
    };
    let kafka_listeners = listener_names(&flat).iter().filter_map(|name| findings.keep(kafka_listener(name))).collect();
    let has_schema_listener = flat.keys().any(|key| keys::table_and_field(key).0 == SCHEMA_LISTENER);
    let schema_listener = has_schema_listener.then(|| ListenerConfig::for_schemas(&flat, &tls.files, client_auth));
    let schema_listener = schema_listener.and_then(|listener| findings.keep(listener)).filter(|_| is_broker);
    let bootstrap_controllers = text("bootstrap_controllers").filter(|_| text("controllers").is_none());
    let bootstrap_controllers = findings.keep(addresses(bootstrap_controllers.unwrap_or_default())).unwrap_or_default();
    let controllers = match text("controllers") {
        Some(list) => findings.keep(controllers(list, is_controller)).unwrap_or_default(),
        None if bootstrap_controllers.is_empty() => vec![(node_id, cluster_listener.advertised.clone())],
        None => Vec::new(),
    };
    NodeConfig {
        is_new_cluster: false,
        existing_cluster: findings.keep(ExistingCluster::parse(text("existing_cluster").unwrap_or_default())).flatten(),
        node_id,
        data_dir: PathBuf::from(text("data_dir").unwrap_or_default()),
        log_dirs: findings.keep(log_dirs(text("log_dirs").unwrap_or_default())).unwrap_or_default(),
        is_broker,
        is_controller,
        rack: text("rack").filter(|rack| !rack.is_empty()).map(str::to_string),
        kafka_listeners,
        replica_listener,
        cluster_listener,
        admin_listener,
        schema_listener,
        tls,
        controllers,
        bootstrap_controllers,
        topics: declared_topics::read(&flat, findings),
        initial_users: findings.keep(secrets_below(&flat, INITIAL_USERS)).unwrap_or_default(),
        kafka,
    }
}

fn broker_configs(flat: &mut FlatKeys, findings: &mut Findings) -> BrokerConfigs {
    let mut kafka = BrokerConfigs::default();
    for (key, value) in flat.extract_if(.., |key, _| key.starts_with("kafka.")) {
        let name = &key["kafka.".len()..];
        kafka.given.extend(findings.keep(super::broker::normalise(name, &value)).map(|value| (name.into(), value)));
    }
    kafka.convert_hours();
    super::doubtful::warn(&kafka, findings);
    findings.keep(super::acl::validate_super_users(kafka.text(super::acl::SUPER_USERS)));
    for (name, value) in &kafka.given {
        findings.keep(super::sign_on::validate(name, value));
    }
    findings.keep(super::group::validate_broker(&kafka));
    findings.keep(super::broker::validate_session(&kafka));
    findings.keep(super::tier::complete(&mut kafka));
    kafka
}

fn node_id(text: Option<&str>) -> Result<BrokerId, ConfigError> {
    let text = text.ok_or_else(|| {
        ConfigError("node_id is missing: give each node a number of its own, such as node_id = 1".into())
    })?;
    let id = text.parse::<i32>().ok().filter(|id| *id >= 0).map(BrokerId);
    id.ok_or_else(|| ConfigError(format!("node_id '{text}' must be a number from 0 to {}", i32::MAX)))
}

fn listener_names(flat: &FlatKeys) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for key in flat.keys() {
        let (table, _) = keys::table_and_field(key);
        let table =
            if keys::is_user(key) { table.rsplit_once('.').map_or("", |(listener, _)| listener) } else { table };
        if let Some(name) = table.strip_prefix("listeners.").filter(|name| !names.iter().any(|known| known == name)) {
            names.push(name.to_string());
        }
    }
    if names.is_empty() {
        names.push("plaintext".to_string());
    }
    names
}

fn addresses(list: &str) -> Result<Vec<String>, ConfigError> {
    let checked = |address: &str| host_and_port(address).map(|_| address.to_string());
    let all: Result<_, _> = items(list).map(checked).collect();
    all.map_err(|error| ConfigError(format!("bootstrap_controllers: {error}")))
}

fn log_dirs(list: &str) -> Result<Vec<PathBuf>, ConfigError> {
    let mut found = Vec::new();
    for path in list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(PathBuf::from) {
        if found.contains(&path) {
            return Err(ConfigError(format!("log_dirs: {} is listed twice", path.display())));
        }
        if found.len() == LOG_DIRS_MAX {
            return Err(ConfigError(format!("log_dirs: a node has at most {LOG_DIRS_MAX} log folders")));
        }
        found.push(path);
    }
    Ok(found)
}

fn roles(text: &str) -> Result<(bool, bool), ConfigError> {
    let (mut broker, mut controller) = (false, false);
    for role in text.split(',').map(str::trim).filter(|role| !role.is_empty()) {
        match role {
            "broker" => broker = true,
            "controller" => controller = true,
            other => return Err(unknown("role", other, ["broker", "controller"].into_iter())),
        }
    }
    if !broker && !controller {
        return Err(ConfigError("roles is empty: give broker, controller, or both".to_string()));
    }
    Ok((broker, controller))
}

fn controllers(list: &str, is_controller: bool) -> Result<Vec<(BrokerId, String)>, ConfigError> {
    let mut found: Vec<(BrokerId, String)> = Vec::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let refuse = || ConfigError(format!("controllers: '{item}' is not of the form id@host:port"));
        let (id, address) = item.split_once('@').ok_or_else(refuse)?;
        let id = BrokerId(id.parse().map_err(|_| refuse())?);
        host_and_port(address).map_err(|error| ConfigError(format!("controllers: node {id}: {error}")))?;
        if found.iter().any(|(other, _)| *other == id) {
            return Err(ConfigError(format!("controllers: node {id} is listed twice")));
        }
        found.push((id, address.to_string()));
    }
    if is_controller && found.is_empty() {
        return Err(ConfigError("controllers is empty: list the initial controllers as \"id@host:port\"".into()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    const FILE: &str = r#"
        node_id = 2
        data_dir = "data"
        controllers = ["1@a:9093", "2@b:9093"]
        [listeners.internal]
        bind = "0.0.0.0:9092"
        advertised = "b:9092"
        [listeners.host]
        bind = "0.0.0.0:19092"
        advertised = "localhost:19092"
        [cluster_listener]
        bind = "0.0.0.0:9093"
        advertised = "b:9093"
        [kafka]
        "num.partitions" = 6
    "#;

    fn load(file: &str, environment: &[(&str, &str)], flags: &[(&str, &str)]) -> Result<NodeConfig, ConfigError> {
        let owned =
            |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect::<Vec<_>>();
        NodeConfig::load(Some((Path::new("highwater.toml"), file)), owned(environment), &owned(flags))
    }

    #[test]
    fn flags_win_over_variables_and_those_over_the_file() {
        let config = load(FILE, &[], &[]).unwrap();
        assert_eq!((config.node_id, config.kafka.get(NUM_PARTITIONS)), (BrokerId(2), 6));
        assert_eq!(config.kafka_listeners.len(), 2);
        let config = load(
            FILE,
            &[
                ("HIGHWATER_KAFKA_NUM_PARTITIONS", "7"),
                ("HIGHWATER_NODE_ID", "3"),
                ("HIGHWATER_LISTENERS_HOST_ADVERTISED", "example:1"),
                ("HIGHWATER_LOG", "debug"),
                ("PATH", "/bin"),
            ],
            &[("num.partitions", "8"), ("rack", "r1")],
        )
        .unwrap();
        assert_eq!((config.node_id, config.kafka.get(NUM_PARTITIONS)), (BrokerId(3), 8));
        assert_eq!(config.kafka_listeners.iter().find(|l| l.name == "host").unwrap().advertised, "example:1");
        assert_eq!(config.rack.as_deref(), Some("r1"));
    }

    #[test]
    fn listeners_take_missing_tls_settings_from_the_node() {
        let file = format!("{FILE}[tls]\ncertificate = 'node.pem'\nkey = 'node.key'");
        let variables = [
            ("HIGHWATER_TLS_CA", "ca.pem"),
            ("HIGHWATER_LISTENERS_HOST_PROTOCOL", "sasl_ssl"),
            ("HIGHWATER_LISTENERS_HOST_CERTIFICATE", "both.pem"),
            ("HIGHWATER_ADMIN_LISTENER_PROTOCOL", "SSL"),
        ];
        let flags = [("listeners.internal.protocol", "SSL"), ("ssl.client.auth", "required")];
        let config = load(&file, &variables, &flags).unwrap();
        let (host, internal) = (&config.kafka_listeners[0], &config.kafka_listeners[1]);
        assert_eq!(
            (host.client_auth, &host.files.key, &host.files.ca),
            (ClientAuth::None, &None, &config.tls.files.ca)
        );
        assert_eq!((internal.client_auth, &internal.files), (ClientAuth::Required, &config.tls.files));
        assert_eq!(config.admin_listener.client_auth, ClientAuth::Requested);
    }

    #[test]
    fn incomplete_tls_settings_are_refused() {
        for (key, value, advice) in [
            ("listeners.host.protocol", "TLS", "SASL_SSL"),
            ("listeners.host.protocol", "SSL", "set tls.certificate"),
            ("listeners.host.protocl", "SSL", "'listeners.host.protocol'"),
            ("listeners.host.client_auth", "required", "speaks PLAINTEXT"),
            ("admin_listener.protocol", "SASL_PLAINTEXT", "no SASL"),
            ("cluster_listener.protocol", "SSL", "tls.between_nodes"),
            ("tls.between_nodes", "require", "needs tls.node_names"),
            ("tls.node_names", "*", "too wide"),
            ("tls.node_names", "a", "tls.ca"),
            ("tls.key", "-----BEGIN", "not its content"),
            ("ssl.keystore.location", "a.jks", "tls.certificate"),
        ] {
            let message = load(FILE, &[], &[(key, value)]).unwrap_err().0;
            assert!(message.contains(advice), "{key}: {message}");
        }
    }

    #[test]
    fn a_listeners_name_may_begin_like_that_of_another() {
        let file = "node_id = 1\ndata_dir = \"d\"
            [listeners.a]\nbind = \"127.0.0.1:1\"\nadvertised = \"a:1\"
            [listeners.\"a.b\"]\nbind = \"127.0.0.1:2\"";
        let config = load(file, &[], &[]).unwrap();
        let found: Vec<_> = config.kafka_listeners.iter().map(|l| (l.name.as_str(), l.bind.as_str())).collect();
        assert_eq!(found, [("a", "127.0.0.1:1"), ("a.b", "127.0.0.1:2")]);
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_nearest_known_one() {
        let message = |text: &str| load(text, &[], &[]).unwrap_err().0;
        assert!(message("node_idd = 1").contains("did you mean 'node_id'"));
        assert!(message("node_id = 1\ndata_dir = \"d\"\n[kafka]\n\"num.partition\" = 1").contains("num.partitions"));
        assert!(load(FILE, &[("HIGHWATER_NODEID", "1")], &[]).unwrap_err().0.contains("node_id"));
    }

    #[test]
    fn missing_and_invalid_keys_are_errors() {
        let message = |text: &str| load(text, &[], &[]).unwrap_err().0;
        assert!(message("data_dir = \"d\"").contains("node_id is missing"));
        assert!(message("node_id = 1").contains("data_dir is missing"));
        assert!(message("node_id = -4\ndata_dir = \"d\"").contains("-4"));
        let unreachable = "node_id = 1\ndata_dir = \"d\"\n[listeners.x]\nbind = \"0.0.0.0:1\"";
        assert!(message(unreachable).contains("advertised"));
        assert!(message("node_id = 1\ndata_dir = \"d\"\ncontrollers = [\"1:9\"]").contains("id@host:port"));
        assert!(message("node_id = 1\ndata_dir = \"d\"\nroles = [\"controler\"]").contains("controller"));
        let pair = "node_id = 1\ndata_dir = \"d\"\n[kafka]\n\"group.consumer.heartbeat.interval.ms\" = 45000";
        assert!(message(pair).contains("group.consumer.session.timeout.ms (45000)"));
        let late = "node_id = 1\ndata_dir = \"d\"\n[kafka]\n\"broker.heartbeat.interval.ms\" = 2000";
        assert!(message(late).contains("broker.session.timeout.ms (1500)"));
        let kafkas = format!("{late}\n\"broker.session.timeout.ms\" = 9000");
        assert_eq!(load(&kafkas, &[], &[]).map(|_| ()), Ok(()));
    }

    #[test]
    fn variables_of_kubernetes_services_are_ignored_and_mistakes_are_not() {
        for service in ["HIGHWATER", "HIGHWATER_KAFKA", "HIGHWATER_0", "HIGHWATER_TLS", "HIGHWATER_PORT"] {
            for (suffix, value) in [
                ("SERVICE_HOST", "10.0.0.1"),
                ("SERVICE_PORT", "9092"),
                ("SERVICE_PORT_KAFKA_TLS", "9092"),
                ("PORT", "tcp://10.0.0.1:9092"),
                ("PORT_9092_TCP", "tcp://10.0.0.1:9092"),
                ("PORT_9092_TCP_PROTO", "tcp"),
                ("PORT_9092_TCP_PORT", "9092"),
                ("PORT_9092_UDP_ADDR", "10.0.0.1"),
            ] {
                assert_eq!(load(FILE, &[(&format!("{service}_{suffix}"), value)], &[]), load(FILE, &[], &[]));
            }
        }
        assert!(load(FILE, &[("HIGHWATER_PORT", "9092")], &[]).is_err());
    }

    #[test]
    fn paths_begin_at_the_home_directory_or_are_refused() {
        let flags = [("data_dir", "~/hw"), ("log_dirs", "~/a, /b/~"), ("highwater.admin.audit.file", "~/audit")];
        let config = load(FILE, &[("HOME", "/home/u")], &flags).unwrap();
        assert_eq!(config.data_dir, Path::new("/home/u/hw"));
        assert_eq!(config.log_dirs, [Path::new("/home/u/a"), Path::new("/b/~")]);
        assert_eq!(config.kafka.text(crate::admin::AUDIT_FILE), "/home/u/audit");
        assert!(load(FILE, &[], &flags).unwrap_err().0.contains("HOME is not set"));
        assert!(load(FILE, &[], &[("tls.crl", "~/crl.pem")]).unwrap_err().0.contains("HOME is not set"));
        for path in ["~other/hw", "$HOME/hw"] {
            assert!(load(FILE, &[("HOME", "/home/u")], &[("data_dir", path)]).unwrap_err().0.contains("full path"));
        }
    }

    #[test]
    fn an_address_is_one_host_and_one_port() {
        let advertised = |address| load(FILE, &[], &[("listeners.host.advertised", address)]);
        for good in ["a-b_c.example.:1", "10.0.0.1:1", "[::1]:1", "::1:1", "[fe80::1%eth0]:1"] {
            assert!(advertised(good).is_ok(), "{good}");
        }
        for bad in ["SSL://a:1", "a:1,b:2", "a:1:2", " a:1", "a/b:1", "u@a:1", "${HOST}:1", ":1"] {
            assert!(advertised(bad).unwrap_err().0.contains("host:port"), "{bad}");
        }
    }

    #[test]
    fn a_syntax_error_names_its_line_but_shows_no_secret() {
        let error = load("[kafka]\ndelegation.token.secret.key = 'swordfish", &[], &[]).unwrap_err().0;
        assert!(error.contains("line 2") && !error.contains("swordfish"), "{error}");
    }
}

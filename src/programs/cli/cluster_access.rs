//! Finds the addresses of the cluster, and the first node that answers.

use super::addresses::{self, AddressSource, Origin, Port};
use super::admin_channel;
pub use super::admin_channel::AdminChannel;
use super::dev_cluster::folder::{ClusterFile, DEFAULT_FOLDER};
use super::dev_cluster::secure;
use super::options::{ADMIN_VARIABLE, BOOTSTRAP_VARIABLE, GlobalOptions};
use super::profile_file::{ClusterProfile, ProfileFile};
use super::staleness::Staleness;
use super::{output, saved_logins};
use highwater_client::peers;
use highwater_config::load::load;
use highwater_platform::tls::grpc;
use highwater_proto::admin as proto;
use highwater_security::client_settings::ClientSettings;
use highwater_security::oidc::login_file::SavedLogin;
use highwater_security::oidc::renewal::RenewedToken;
use highwater_security::sasl::client::Login;
use highwater_text::escape::escaped;
use highwater_wire::grpc_error;
use std::path::Path;
use std::time::Duration;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

const DEFAULT_ADMIN: &str = "127.0.0.1:9094";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A paused node never answers, although its kernel accepts connections.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How often all addresses are tried with TLS. On a busy machine the handshake can use up the time of a probe.
const TLS_ROUNDS: usize = 3;
/// Longer than the server's own timeout for calls to the controller.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two pings during a call. `CALL_TIMEOUT` ends with the first byte of a response, so only a ping
/// finds a node that has lost its power or its network since.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Size limit of one answer, the same as the server's for descriptions.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The cluster's addresses and credentials: from options, a file of client settings, a saved login, or a dev cluster's
/// folder.
#[derive(Clone)]
pub struct ClusterAccess {
    pub admin: Vec<String>,
    pub bootstrap: Vec<String>,
    pub settings: ClientSettings,
    /// The saved login, if it is for the admin addresses. `settings` holds it if it is for the Kafka addresses.
    pub(crate) saved_login: Option<Login>,
    pub staleness: Staleness,
    /// Nothing names a cluster, so the addresses are the default ports of this machine.
    pub is_default: bool,
}

impl ClusterAccess {
    /// Finds the cluster for a command that uses `port`. The list of the other port is empty if it is not known.
    pub fn of(global: &GlobalOptions, port: Port) -> anyhow::Result<ClusterAccess> {
        ClusterAccess::find(global, port, saved_logins::usable_with)
    }

    /// Finds the cluster for a command that changes the saved logins.
    pub fn without_saved_login(global: &GlobalOptions) -> anyhow::Result<ClusterAccess> {
        ClusterAccess::find(global, Port::Admin, |_| Vec::new())
    }

    fn find(
        global: &GlobalOptions,
        port: Port,
        logins_for: fn(&ClientSettings) -> Vec<SavedLogin>,
    ) -> anyhow::Result<ClusterAccess> {
        let [admin, bootstrap] = [ADMIN_VARIABLE, BOOTSTRAP_VARIABLE]
            .map(|name| std::env::var(name).ok().filter(|_| !global.is_profile_flag));
        let has_addresses = [&global.admin, &global.bootstrap, &admin, &bootstrap].iter().any(|list| list.is_some());
        let profile = profile(global, has_addresses)?;
        let origin = if profile.is_some() { Origin::Profile } else { Origin::ClientSettings };
        let is_named = profile.is_some() || global.client_config.is_some();
        let named = profile
            .unwrap_or_else(|| ClusterProfile { client_config: global.client_config.clone(), ..Default::default() });
        let settings = named.client_config.as_deref().map(ClientSettings::read).transpose()?.unwrap_or_default();
        let (named_admin, named_bootstrap) =
            (named.admin.or(settings.admin.clone()), named.bootstrap.or(settings.bootstrap.clone()));
        let mut sources = vec![
            AddressSource::parse(Origin::Flags, global.admin.as_deref(), global.bootstrap.as_deref()),
            AddressSource::parse(Origin::Variables, admin.as_deref(), bootstrap.as_deref()),
            AddressSource::parse(origin, named_admin.as_deref(), named_bootstrap.as_deref()),
        ];
        let logins = logins_for(&settings);
        sources.extend(addresses_of_login(&sources, &logins));
        let dev = match ClusterFile::read_default() {
            _ if is_named => None,
            // If the dev cluster's file is damaged, commands for other clusters must still work.
            Err(_) if sources.iter().any(|source| source.of(port).is_some()) => None,
            read => read?,
        };
        let defaults = || (vec![DEFAULT_ADMIN.into()], vec!["127.0.0.1:9092".into()]);
        let (admin, bootstrap) = dev.as_ref().map_or_else(defaults, dev_addresses);
        sources.push(AddressSource { origin: Origin::Local, admin: Some(admin), bootstrap: Some(bootstrap) });
        let choose = |wanted| match addresses::choose(&sources, wanted) {
            Err(_) if wanted != port => Ok(Vec::new()),
            chosen => chosen,
        };
        let (admin, bootstrap) = (choose(Port::Admin)?, choose(Port::Kafka)?);
        // Any server that gets a token for IAM could use it at the real cluster.
        if let (Some(Login::MskIam { .. }), Some(other)) = (&settings.login, settings.unlisted_server(&bootstrap)) {
            anyhow::bail!("a login with IAM goes only to the bootstrap servers in its own file, and not to {other}");
        }
        let is_default = !has_addresses && !is_named && dev.is_none();
        let mut access = ClusterAccess { is_default, ..ClusterAccess::new(admin, bootstrap, settings) };
        if let Some(file) = dev.filter(|file| access.names_only(file)) {
            access.settings = ClusterAccess::of_dev(Path::new(DEFAULT_FOLDER), &file)?.settings;
        } else {
            access.use_saved_login(port, &logins)?;
        }
        Ok(access)
    }

    fn new(admin: Vec<String>, bootstrap: Vec<String>, settings: ClientSettings) -> ClusterAccess {
        ClusterAccess {
            admin,
            bootstrap,
            settings,
            saved_login: None,
            staleness: Staleness::default(),
            is_default: false,
        }
    }

    /// Takes the login for the addresses of `port`. The other port gets it only if the login names its addresses too.
    fn use_saved_login(&mut self, port: Port, logins: &[SavedLogin]) -> anyhow::Result<()> {
        let is_for = |login: &SavedLogin, port| {
            saved_logins::covers(&login.cluster, port, if port == Port::Admin { &self.admin } else { &self.bootstrap })
        };
        let Some((login, file)) = logins.iter().find(|login| is_for(login, port)).zip(saved_logins::file()) else {
            // A login that goes with a file of settings has the same CAs, so it may well be for this cluster.
            let is_near = |login: &&SavedLogin| is_for(login, Port::Admin) || self.settings.file.is_some();
            if let Some(near) = logins.iter().find(is_near).filter(|_| port == Port::Kafka) {
                let (admin, bootstrap) = (near.cluster.admin.join(","), self.bootstrap.join(","));
                output::note(&format!(
                    "note: the saved login is not for {bootstrap}; if that is the same cluster, run `highwater login` \
                     with --admin {admin} --bootstrap {bootstrap}"
                ));
            }
            return Ok(());
        };
        let (is_for_admin, is_for_kafka) = (is_for(login, Port::Admin), is_for(login, Port::Kafka));
        if self.settings.file.is_none() {
            self.settings = saved_logins::settings_of(&login.cluster.trust)?;
        }
        let saved = Login::Saved(RenewedToken::new(file, login.clone()));
        // Settings with a client certificate and no login are those of a listener without SASL.
        if is_for_kafka && self.settings.kafka_connector.is_tls() && !self.settings.has_certificate {
            self.settings.login = Some(saved.clone());
        }
        self.saved_login = is_for_admin.then_some(saved);
        Ok(())
    }

    /// Returns the addresses of a dev cluster, with the credentials of its super user.
    pub fn of_dev(root: &Path, file: &ClusterFile) -> anyhow::Result<ClusterAccess> {
        let settings = match file.secure {
            true => ClientSettings::read(&secure::client_folder(root).join("highwater.toml"))?,
            false => ClientSettings::default(),
        };
        let (admin, bootstrap) = dev_addresses(file);
        Ok(ClusterAccess::new(admin, bootstrap, settings))
    }

    /// Tells whether all addresses belong to this dev cluster. Its credentials are not used for any other.
    fn names_only(&self, file: &ClusterFile) -> bool {
        let (admin, bootstrap) = dev_addresses(file);
        self.admin.iter().chain(&self.bootstrap).all(|address| admin.contains(address) || bootstrap.contains(address))
    }

    /// Returns a channel to the first node that is ready, or else to the first that answers.
    pub async fn admin(&self) -> anyhow::Result<AdminChannel> {
        let mut failures = Vec::new();
        let rounds = if self.settings.admin_connector.is_tls() { TLS_ROUNDS } else { 1 };
        for _ in 0..rounds {
            let began = tokio::time::Instant::now();
            failures.clear();
            let mut not_ready = None;
            for address in &self.admin {
                match self.probe(address).await {
                    Ok((channel, true)) => return Ok(channel),
                    Ok((channel, false)) => not_ready = not_ready.or(Some(channel)),
                    Err(error) => failures.push(format!("{address}: {error}")),
                }
            }
            if let Some(channel) = not_ready {
                return Ok(channel);
            }
            // Only a timeout is worth another round.
            if began.elapsed() < CONNECT_TIMEOUT {
                break;
            }
        }
        anyhow::bail!(
            "no node answers on its admin port\n  {}\n\
             Is the cluster running (highwater dev status)? Give other addresses with --admin.\n{}",
            failures.join("\n  "),
            self.advice()
        )
    }

    /// Returns advice for a connection to the admin port that did not work.
    pub(crate) fn advice(&self) -> String {
        match self.saved_login {
            Some(_) => "The saved login needs TLS with its CA; `highwater logout` removes it.".into(),
            None => self.settings.advice(),
        }
    }

    /// Connects and asks for health; any answer counts. Returns the channel, and whether the node is ready.
    pub async fn probe(&self, address: &str) -> Result<(AdminChannel, bool), String> {
        let asked = async {
            let channel = self.connect(address, endpoint(address)?.timeout(CALL_TIMEOUT)).await?;
            let health = HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await;
            // The admin port of every release has this service.
            if health.as_ref().is_err_and(|status| status.code() == Code::Unimplemented) {
                return Err(match self.admin_address_behind(address).await {
                    Some(admin) => format!("this is a port between nodes; the node's admin port is {admin}"),
                    None => "this is not an admin port".to_string(),
                });
            }
            let health = health.map_err(|status| grpc_error::reason(&status))?.into_inner();
            Ok((channel, health.status() == tonic_health::pb::health_check_response::ServingStatus::Serving))
        };
        tokio::time::timeout(PROBE_TIMEOUT, asked).await.unwrap_or_else(|_| Err("no answer".to_string()))
    }

    /// Asks a cluster port for the admin address of its node.
    async fn admin_address_behind(&self, address: &str) -> Option<String> {
        let described = peers::describe(&self.settings.admin_connector, address, String::new()).await;
        Some(described.ok()?.admin_address).filter(|admin| !admin.is_empty())
    }

    /// Finds the admin port of this machine's node, if one of Kafka's listeners has taken the default port. The
    /// controller's listener tells it. So do Kafka's variables, which a command inherits in the node's container.
    pub async fn find_moved_admin_port(&mut self) {
        if self.probe(DEFAULT_ADMIN).await.is_ok() {
            return;
        }
        let of_variables = || {
            let config = load(None, &[]).config?;
            let is_taken = config.kafka_listeners.iter().any(|listener| listener.bind.ends_with(":9094"));
            is_taken.then_some(config.admin_listener.bind)
        };
        let moved = self.admin_address_behind(DEFAULT_ADMIN).await.or_else(of_variables);
        if let Some((_, port)) = moved.as_ref().and_then(|address| address.rsplit_once(':')) {
            self.admin = vec![format!("127.0.0.1:{port}")];
        }
    }

    /// Returns a channel for a stream, which has no deadline of its own.
    pub(crate) async fn stream_channel(&self, address: &str) -> Result<AdminChannel, String> {
        self.connect(address, endpoint(address)?).await
    }

    async fn connect(&self, address: &str, endpoint: Endpoint) -> Result<AdminChannel, String> {
        let connected = grpc::connect(endpoint, &self.settings.admin_connector, CONNECT_TIMEOUT).await;
        let channel = connected.map_err(|error| grpc_error::root_cause(&error))?;
        let channel = self.staleness.observe(channel, address);
        let login = self.settings.login.as_ref().filter(|login| !matches!(login, Login::Saved(_)));
        Ok(AdminChannel::new(channel, &self.settings, self.saved_login.as_ref().or(login).cloned()))
    }
}

/// Returns the addresses of the saved login for the cluster that the user has named, to supply the other port.
fn addresses_of_login(sources: &[AddressSource], logins: &[SavedLogin]) -> Option<AddressSource> {
    let mut ports = sources.iter().flat_map(|source| [Port::Admin, Port::Kafka].map(|port| (port, source.of(port))));
    let (port, named) = ports.find_map(|(port, addresses)| Some((port, addresses?)))?;
    let scope = &logins.iter().find(|login| saved_logins::covers(&login.cluster, port, named))?.cluster;
    let source = AddressSource {
        origin: Origin::Login,
        admin: Some(scope.admin.clone()),
        bootstrap: Some(scope.bootstrap.clone()),
    };
    (!scope.bootstrap.is_empty()).then_some(source)
}

/// Returns the profile that the user has named. The default profile counts only if nothing else names a cluster, not
/// even a dev cluster in the working directory: a command that is meant for a trial must not reach production.
fn profile(global: &GlobalOptions, has_addresses: bool) -> anyhow::Result<Option<ClusterProfile>> {
    let named = global.profile.as_deref().filter(|name| !name.is_empty());
    let has_settings = global.client_config.is_some();
    anyhow::ensure!(named.is_none() || !has_settings, "both a profile and client settings are given; choose one");
    let has_dev_cluster = || !matches!(ClusterFile::read_default(), Ok(None));
    if named.is_none() && (has_addresses || has_settings || has_dev_cluster()) {
        return Ok(None);
    }
    let file = ProfileFile::read()?;
    named.or(file.default.as_deref()).map(|name| file.get(name).cloned()).transpose()
}

/// Returns the admin and the Kafka addresses of a dev cluster.
fn dev_addresses(file: &ClusterFile) -> (Vec<String>, Vec<String>) {
    (file.addresses(|ports| ports.admin), file.addresses(|ports| ports.kafka))
}

fn endpoint(address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| format!("'{address}' is not an address of the form host:port"))?;
    Ok(endpoint.tcp_nodelay(true).http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT))
}

/// Turns the failure of a call into an error for a person.
pub fn call_error(status: Status) -> anyhow::Error {
    let lacks_method = status.message().is_empty() || status.message().starts_with("no service answers");
    if status.code() == Code::Unimplemented && lacks_method {
        return anyhow::anyhow!(
            "the node runs an earlier release, which lacks this command; upgrade the node, or use that release's program"
        );
    }
    anyhow::anyhow!("{}{}", escaped(&grpc_error::reason(&status)), admin_channel::advice(&status))
}

/// Like [`call_error`], but a node of a release without the method gives the error `advice`.
pub(crate) fn call_error_or_upgrade(status: Status, advice: &'static str) -> anyhow::Error {
    if status.code() == Code::Unimplemented { anyhow::anyhow!(advice) } else { call_error(status) }
}

/// Declares for each service the type of its client, and the method of [`ClusterAccess`] that connects one.
macro_rules! services {
    ($($method:ident: $module:ident::$client:ident, $response_bytes_max:expr;)*) => {$(
        pub type $client = proto::$module::$client<AdminChannel>;

        impl ClusterAccess {
            pub async fn $method(&self) -> anyhow::Result<$client> {
                Ok($client::new(self.admin().await?).max_decoding_message_size($response_bytes_max))
            }
        }
    )*};
}

services! {
    // The list of all ACLs can be longer than any description.
    acls: acls_client::AclsClient, 16 * MESSAGE_BYTES_MAX;
    balance: balance_client::BalanceClient, MESSAGE_BYTES_MAX;
    brokers: brokers_client::BrokersClient, MESSAGE_BYTES_MAX;
    client_metrics: client_metrics_client::ClientMetricsClient, MESSAGE_BYTES_MAX;
    cluster: cluster_client::ClusterClient, MESSAGE_BYTES_MAX;
    groups: groups_client::GroupsClient, MESSAGE_BYTES_MAX;
    hold: hold_client::HoldClient, MESSAGE_BYTES_MAX;
    logins: logins_client::LoginsClient, MESSAGE_BYTES_MAX;
    moves: moves_client::MovesClient, MESSAGE_BYTES_MAX;
    quorum: quorum_client::QuorumClient, MESSAGE_BYTES_MAX;
    quotas: quotas_client::QuotasClient, MESSAGE_BYTES_MAX;
    schemas: schemas_client::SchemasClient, 4 * MESSAGE_BYTES_MAX;
    tier: tier_client::TierClient, MESSAGE_BYTES_MAX;
    topics: topics_client::TopicsClient, MESSAGE_BYTES_MAX;
    transactions: transactions_client::TransactionsClient, MESSAGE_BYTES_MAX;
    upgrade: upgrade_client::UpgradeClient, MESSAGE_BYTES_MAX;
    users: users_client::UsersClient, MESSAGE_BYTES_MAX;
}

pub(crate) type ReassignmentsClient = proto::reassignments_client::ReassignmentsClient<AdminChannel>;

impl ClusterAccess {
    pub(crate) async fn reassignments(&self) -> anyhow::Result<ReassignmentsClient> {
        let client = ReassignmentsClient::new(self.admin().await?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_without_a_deadline_ends_if_its_node_falls_silent() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = endpoint(&silent.local_addr().unwrap().to_string()).unwrap();
        let channel = grpc::connect(endpoint, &Default::default(), CALL_TIMEOUT).await.unwrap();
        let mut client = HealthClient::new(channel);
        let ended = tokio::time::timeout(3 * CALL_TIMEOUT, client.watch(HealthCheckRequest::default())).await;
        assert!(matches!(ended, Ok(Err(_))), "{ended:?}");
    }

    #[test]
    fn the_credentials_of_a_dev_cluster_are_only_for_its_addresses() {
        let dev = ClusterFile {
            nodes: 2,
            added: 0,
            port: 19_092,
            set: Default::default(),
            racks: Vec::new(),
            disks: None,
            secure: false,
            tiered: false,
        };
        let mut access = ClusterAccess::of_dev(Path::new("d"), &dev).unwrap();
        assert_eq!(access.admin, ["127.0.0.1:19094", "127.0.0.1:19104"]);
        assert_eq!(access.bootstrap, ["127.0.0.1:19092", "127.0.0.1:19102"]);
        assert!(access.names_only(&dev));
        access.admin.push("a:1".into());
        assert!(!access.names_only(&dev));
    }
}

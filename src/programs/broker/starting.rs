//! Starts the parts of a node, from the lowest floor up.

use super::client_ports::ClientPorts;
use super::directory_format::StoredFormat;
use super::dns_caches::DnsCaches;
use super::error::{BrokerError, port_error};
use super::mirrored_groups::CoordinatedGroups;
use super::parts::{ClusterParts, StartedParts};
use super::{declared_topics, folder, registration};
use highwater_admin::context::nodes::{AdminAddressLookup, Nodes};
use highwater_admin::context::parts::LocalGroups;
use highwater_admin::context::parts::{AdminParts, LocalTransactions, TransactionParts};
use highwater_admin::gate::protection::Protection;
use highwater_admin::server::AdminPort;
use highwater_budget::{Share, pool};
use highwater_client::peers;
use highwater_client_metrics::collector::Collector;
use highwater_cluster::channel::Channel;
use highwater_cluster::format_guard::FormatGuard;
use highwater_cluster::isolation::IsolationWatch;
use highwater_cluster::node::ClusterMember;
use highwater_cluster::recovery::recoverer::{Recoverer, RecovererParts};
use highwater_cluster::session::{self, SessionParts};
use highwater_cluster::states::ReplicaClient;
use highwater_cluster::{clocks, formation, joining, old_nodes, refill, server, share_loads};
use highwater_config::general::{BROKER_HEARTBEAT_INTERVAL, BROKER_SESSION_TIMEOUT, ISOLATED_CLOSE};
use highwater_config::node::ListenerConfig;
use highwater_config::storage::{FLUSH_THREADS, JOURNAL_FLUSH_BYTES};
use highwater_controller::backup::keeper::Keeper;
use highwater_controller::controller::Controller;
use highwater_controller::liveness::Timing;
use highwater_group::coordinator::{Coordinator, CoordinatorParts};
use highwater_ids::*;
use highwater_kafka::audit::channel::AuditedChannel;
use highwater_kafka::context::Services;
use highwater_kafka::listener as kafka;
use highwater_kafka::state::KafkaState;
use highwater_log::disk::flusher_set::FlusherSet;
use highwater_log::disk::folder_set::FolderSet;
use highwater_log::disk::folder_set::opening::FolderSetConfig;
use highwater_metadata::command::BrokerRegistration;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::leadership_proof::LeadershipProof;
use highwater_metadata::quorum::error::StartError;
use highwater_metadata::quorum::{Quorum, QuorumConfig};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_mirror::engine::Engine;
use highwater_mirror::sync::context::SyncContext;
use highwater_mirror::sync::copier::Copier;
use highwater_platform::{clock, network, threads};
use highwater_registry::rest::server::{self as registry_api, ListenerParts};
use highwater_registry::{Registry, validation};
use highwater_replica::canary::report::Canary;
use highwater_replica::config::ReplicaConfig;
use highwater_replica::local_partitions::{LocalPartitions, LocalPartitionsParts};
use highwater_schedule::schedules::Schedules;
use highwater_security::sasl;
use highwater_security::sasl::logins::Logins;
use highwater_share::manager::{ShareParts, Shares};
use highwater_tier::bucket::probe;
use highwater_transaction::coordinator as transactions;
use highwater_transaction::hanging::Hanging;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The admin port gathers one list of all groups or transactions at a time for so much of its memory.
const LISTING_BYTES: usize = 64 << 20;

/// When a start first tells how many logs are open, and how often after that.
const FIRST_PROGRESS_AFTER: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

impl StartedParts {
    /// Starts all parts, from the lowest floor up. Returns when the node is ready.
    pub(crate) async fn start(&mut self) -> Result<(), BrokerError> {
        // Check addresses and ports before anything is written, so that a mistake in them does not cost a registration.
        let registration = registration::registration(&self.config, &self.folder)?;
        let logins = Arc::new(Logins::open(&self.config).await.map_err(BrokerError::Logins)?);
        self.probe_ports().await?;
        let dns_caches = DnsCaches::new(&self.config, self.folder.cluster_id().is_some());

        self.health.starting("opening the metadata log");
        let protection = Protection::load(&self.config, self.tls.clone(), logins.clone())?;
        let audit = protection.audit_log();
        let admin_port = self.open_admin_port(protection).await?;
        let (recoverer, controller, replica_client) = self.start_quorum(registration.boot_id()).await?;
        let node = recoverer.node.clone();
        dns_caches.bypass_between_nodes(&node, &self.config, self.control.handle());
        let (log_ends, share_leaders) = (replica_client.clone(), ReplicaClient::clone(&replica_client));
        let (watched, fatal) = (node.quorum.clone(), self.fatal.clone());
        self.control.handle().spawn(async move { fatal.send_replace(Some(watched.fatal().await)) });
        let channel: Arc<dyn ControllerChannel> = Arc::new(Channel::new(
            node.clone(),
            controller,
            replica_client.local_replicas(),
            self.control.handle().clone(),
            self.control_stop.subscribe(),
        ));
        self.cluster = Some(ClusterParts { node: node.clone(), channel: channel.clone() });

        self.health.starting("forming or joining the cluster");
        recoverer.greet_members().await;
        self.form(&node).await?;
        let guarding =
            recoverer.format.clone().run(node.quorum.clone(), channel.clone(), self.control_stop.subscribe());
        self.control.handle().spawn(guarding);
        tokio::spawn(highwater_metadata::group_memory::charge(node.quorum.clone()));
        let bucket_keeper = self.start_bucket(&node.quorum, replica_client.clone());

        self.health.starting("opening the logs");
        let (local_partitions, log_folders) = self.open_logs(&node.quorum, channel.clone()).await?;
        super::privacy::protect_folders(&self.config);
        super::durability::warn_of_volatile_directories(&self.config, &node.quorum.image(), &log_folders);
        let registration = registration.complete(&log_folders);
        let local_groups = self.replicas.groups.clone();
        let (local_shares, local_transactions) = (self.replicas.shares.clone(), LocalTransactions::default());
        let mirrors = Engine::new(self.config.clone(), node.quorum.clone(), local_partitions.clone(), channel.clone());
        let client_metrics = Arc::new(Collector::new(&self.config.kafka));
        let leadership = LeadershipProof::new(self.config.node_id, node.quorum.clone(), channel.clone());
        let registry = Registry::new(self.config.clone(), node.quorum.clone(), channel.clone(), leadership.clone());
        let schedules = Schedules::new(self.config.clone(), node.quorum.clone(), local_partitions.clone());
        let other_nodes = share_leaders.clone();
        let admin_address_of = admin_address_lookup(&node.quorum);
        let parts = AdminParts {
            listings: tokio::sync::Semaphore::new(pool(Share::Admin).capacity().div_ceil(LISTING_BYTES)),
            health_facts_of: Arc::new(move |node, thorough| {
                Box::pin(other_nodes.clone().ask_health_facts(node, thorough))
            }),
            own_health_facts: self.replicas.health_facts.clone(),
            nodes: Nodes::new(self.config.node_id, node.quorum.clone(), self.tls.admin_connector(), admin_address_of),
            audit_file: audit.as_ref().map(|audit| audit.path().to_path_buf()),
            bucket_keeper,
            client_metrics: client_metrics.clone(),
            groups: local_groups.clone(),
            mirror_copier: self.start_mirror_copier(&mirrors, &node.quorum, channel.clone(), &local_groups, &registry),
            registry: registry.clone(),
            schedules: schedules.clone(),
            shares: local_shares.clone(),
            transactions: local_transactions.clone(),
            quorum: node.quorum.clone(),
            local_partitions: local_partitions.clone(),
            controller: channel.clone(),
            logins: logins.clone(),
            replicas: replica_client,
            tls: self.tls.clone(),
            config: self.config.clone(),
        };
        let losses = admin_port
            .serve(parts, recoverer.clone())
            .await
            .map_err(|source| port_error(&self.config.admin_listener, source))?;
        if node.quorum.is_frozen() {
            self.health.starting("recovering from a lost majority");
            match recoverer.run_frozen().await {}
        }
        old_nodes::await_level(&node.quorum, &self.health).await.map_err(StartError::Refused)?;
        let dns_caches = dns_caches.consider(&node.quorum.image());
        if !self.config.is_broker {
            dns_caches.wait(&node.quorum, &self.health).await;
            logins.follow(&node.quorum, self.ports_stop.subscribe());
            self.health.ready();
            return Ok(());
        }

        self.health.starting("registering with the controller");
        let epoch = self.register(&node, registration, local_partitions.canary().clone()).await;
        local_partitions.set_broker_epoch(epoch);
        local_partitions.report_lost_replicas().await;
        folder::retry_while_full(&self.health, async || Ok(log_folders.note_loss_reported()?)).await?;
        // The coordinator follows which partitions this broker leads, so start it before the broker leads any.
        let groups = Coordinator::start(CoordinatorParts {
            bucket: self.bucket.clone(),
            config: self.config.clone(),
            quorum: node.quorum.clone(),
            local_partitions: local_partitions.clone(),
            controller: channel.clone(),
            log_ends,
        });
        // This cannot fail, because a node starts only once.
        let _ = local_groups.set(groups.clone());
        let transactions = transactions::Coordinator::start(transactions::CoordinatorParts {
            config: self.config.clone(),
            quorum: node.quorum.clone(),
            local_partitions: local_partitions.clone(),
            controller: channel.clone(),
            leadership: leadership.clone(),
            broker_epoch: self.epoch.subscribe(),
        });
        let hanging = Hanging::start(
            &self.config.kafka,
            transactions.clone(),
            local_partitions.clone(),
            self.ports_stop.subscribe(),
        );
        let _ =
            local_transactions.set(TransactionParts { coordinator: transactions.clone(), hanging: hanging.clone() });
        let schemas = registry.clone();
        let shares = Shares::start(ShareParts {
            config: self.config.clone(),
            quorum: node.quorum.clone(),
            local_partitions: local_partitions.clone(),
            controller: channel.clone(),
            fits_schemas: Arc::new(move |topic: &str, demands, batch: &[u8]| {
                validation::accepts(&schemas.view(), topic, demands, batch)
            }),
        });
        let _ = local_shares.set(shares.clone());
        let stop = self.ports_stop.subscribe();
        tokio::spawn(schedules.clone().run(stop.clone()));
        tokio::spawn(clocks::run(schedules, share_leaders.clone(), stop.clone()));
        tokio::spawn(share_loads::run(groups.clone(), node.quorum.clone(), share_leaders, stop));
        let services = Arc::new(Services {
            config: self.config.clone(),
            quorum: node.quorum.clone(),
            local_partitions: local_partitions.clone(),
            controller: AuditedChannel::new(channel.clone()),
            losses,
            audit,
            groups,
            transactions,
            shares,
            hanging,
            leadership,
            logins,
            registry,
            client_metrics,
            state: KafkaState::new(&self.config),
        });
        let slow_log = services.state.slow_log.clone();
        tokio::spawn(slow_log.follow_config(node.quorum.clone(), self.config.clone(), self.ports_stop.subscribe()));
        self.start_local_partitions(local_partitions.clone());
        // Serve the fetches of followers before this broker can be elected leader of any partition.
        self.open_replica_port(services.clone()).await?;
        self.wait_for_logs(&local_partitions).await;
        self.check_log_folders()?;
        // Forget the loss only now. If a process ends while it recovers logs, the next one must distrust them as well.
        // It then reports the loss again, which costs a catch-up at most.
        if !log_folders.forget_loss() {
            logging::warn!(
                "not every log could be recovered from a disk error: the next start will report the loss again"
            );
        }
        dns_caches.wait(&node.quorum, &self.health).await;
        self.logs_open.send_replace(true);
        mirrors.start(self.ports_stop.subscribe());

        self.health.starting("waiting for the controller to unfence this broker");
        self.wait_until_unfenced(&node.quorum).await;
        let stop = self.ports_stop.subscribe();
        services.logins.follow(&node.quorum, stop.clone());
        sasl::upkeep::start(&services.logins, node.quorum.clone(), channel.clone(), stop).await;
        declared_topics::start(&self.config, &node.quorum, channel, &self.health, self.ports_stop.subscribe()).await;
        let overrides = services.state.host_overrides.clone();
        overrides.start(node.quorum.clone(), self.config.clone(), self.ports_stop.subscribe()).await;
        self.open_schema_port(&services).await?;
        self.open_client_ports(services, node).await?;
        self.health.ready();
        Ok(())
    }

    fn start_mirror_copier(
        &self,
        engine: &Engine,
        quorum: &Quorum,
        controller: Arc<dyn ControllerChannel>,
        groups: &LocalGroups,
        registry: &Registry,
    ) -> Copier {
        let (groups, registry) = (groups.clone(), registry.clone());
        let groups = Arc::new(CoordinatedGroups { node: self.config.node_id, quorum: quorum.clone(), groups });
        let context = SyncContext { config: self.config.clone(), quorum: quorum.clone(), controller, groups, registry };
        Copier::start(context, engine.clone(), self.ports_stop.subscribe())
    }

    /// Binds the ports for a moment, to find one that is in use.
    async fn probe_ports(&self) -> Result<(), BrokerError> {
        if !self.config.is_broker {
            return Ok(());
        }
        for listener in self.config.client_listeners().chain([&self.config.replica_listener]) {
            network::try_binding(&listener.bind).await.map_err(|source| port_error(listener, source))?;
        }
        Ok(())
    }

    async fn open_admin_port(&mut self, protection: Protection) -> Result<AdminPort, BrokerError> {
        let (listener, stop) = (self.config.admin_listener.clone(), self.ports_stop.subscribe());
        let website = highwater_console::server::website(&self.config, stop.clone());
        let opened = AdminPort::open(&listener, &self.tls, protection, website, stop, self.health.watch()).await;
        let (port, address, task) = opened.map_err(|source| port_error(&listener, source))?;
        self.keep_port(&listener, Ok((address, task)))?;
        Ok(port)
    }

    /// Starts the quorum and the cluster port on the control runtime.
    async fn start_quorum(
        &self,
        boot_id: String,
    ) -> Result<(Recoverer, Arc<Controller>, Arc<ReplicaClient>), BrokerError> {
        let me = RaftNodeId { node: self.config.node_id, directory: self.folder.directory_id() };
        let (dir, cluster_id, free_space) = (self.folder.metadata(), self.folder.cluster_id(), self.free_space.clone());
        let (connector, listed) = (self.tls.node_connector(), self.config.controllers.clone());
        let quorum_config = QuorumConfig { dir, me, cluster_id, free_space, connector, listed };
        let acceptor = self.tls.node_acceptor(&self.config.cluster_listener.name);
        let (config, stop) = (self.config.clone(), self.control_stop.subscribe());
        let remembered = self.folder.cluster_id();
        let replicas = self.replicas.clone();
        let path = self.folder.path().to_path_buf();
        let format = FormatGuard::new(Arc::new(StoredFormat::new(self.folder.clone())));
        let (health, ending, clean_stop) = (self.health.clone(), self.ending.clone(), self.folder.was_clean());
        let started = self.control.run(async move {
            let check = old_nodes::check_before_start(&quorum_config, format.clone());
            let (quorum, raft) = Quorum::start_after(quorum_config, check).await?;
            let initialized = quorum.is_initialized().await.map_err(|e| BrokerError::QuorumFailed(e.to_string()))?;
            if let (Some(cluster), false) = (remembered, initialized) {
                return Err(BrokerError::MetadataLost { path, cluster });
            }
            let node = ClusterMember::new(me, quorum.clone());
            let replica_client = Arc::new(ReplicaClient::new(node.clone(), replicas.clone(), Handle::current()));
            let controller = Arc::new(Controller::new(quorum, config.clone(), replica_client.clone()));
            let timing = Timing::with_session(config.kafka.get(BROKER_SESSION_TIMEOUT));
            let listener = &config.cluster_listener;
            let failed = |source| port_error(listener, source);
            let socket = network::listen(&listener.bind).await.map_err(failed)?;
            let parts =
                RecovererParts { node, config: config.clone(), replicas, format, health, boot_id, clean_stop, ending };
            let recoverer = Recoverer::new(parts);
            server::start((socket, acceptor), raft, recoverer.clone(), controller.clone(), timing, stop)
                .map_err(failed)?;
            Ok((recoverer, controller, replica_client))
        });
        started.await.ok_or_else(stopped_early)?
    }

    /// Forms a cluster or joins the existing one, and stores its id in the folder.
    async fn form(&mut self, node: &ClusterMember) -> Result<(), BrokerError> {
        let (forming, config, health) = (node.clone(), self.config.clone(), self.health.clone());
        let formed = self.control.run(async move { formation::form(&forming, &config, &health).await });
        let (cluster, lost) = formed.await.ok_or_else(stopped_early)??;
        let (folder, health) = (&self.folder, &self.health);
        folder::retry_while_full(health, async || folder.remember_cluster(cluster)).await?;
        let stop = || self.control_stop.subscribe();
        self.control.handle().spawn(joining::announce(node.clone(), self.config.clone(), stop()));
        self.control.handle().spawn(refill::follow(node.clone(), lost, stop()));
        let (node, directory) = (self.config.node_id, self.folder.directory_id());
        logging::info!(%cluster, %node, %directory, "in the cluster");
        Ok(())
    }

    /// Starts the probe of the bucket, and the work that this node does on it while it is the controller.
    fn start_bucket(&self, quorum: &Quorum, peers: Arc<ReplicaClient>) -> Option<Keeper> {
        let bucket = peers.local_replicas().bucket.get_or_init(|| self.bucket.clone()).clone()?;
        bucket.client().spawn(probe::follow(bucket.clone(), quorum.clone(), self.control_stop.subscribe()));
        Some(Keeper::start(quorum.clone(), bucket, peers, self.control_stop.subscribe()))
    }

    /// Opens the log folders. Their logs are opened later, when the node follows the image.
    async fn open_logs(
        &mut self,
        quorum: &Quorum,
        controller: Arc<dyn ControllerChannel>,
    ) -> Result<(LocalPartitions, FolderSet), BrokerError> {
        let lacked_memory = super::crashes::take_memory_hint(self.folder.path());
        let crashes_ms = super::crashes::note_start(self.folder.path());
        self.folder.begin_use()?;
        let image = quorum.image();
        let registered = image.brokers.get(&self.config.node_id).map(|broker| broker.registration.directory);
        let config = FolderSetConfig {
            recovery: image.lineage().recovery,
            is_registered: registered == Some(self.folder.directory_id()),
            data_dir: self.folder.path().to_path_buf(),
            folders: self.config.log_folders().to_vec(),
            node: self.config.node_id,
            cluster: self.folder.cluster_id().unwrap_or_default(),
            clean: self.folder.was_clean(),
            free_space: self.free_space.clone(),
        };
        let opened = async || {
            let config = config.clone();
            let opened = threads::spawn_blocking(move || FolderSet::open(&config)).await;
            Ok(opened.map_err(|e| BrokerError::Runtime(io::Error::other(e)))??)
        };
        let folders = folder::retry_while_full(&self.health, opened).await?;
        let configs = &self.config.kafka;
        let lanes = if configs.explicit(FLUSH_THREADS).is_some() { 1 } else { threads::lanes::count() };
        let width = configs.get(FLUSH_THREADS) * usize::from(lanes);
        let flusher = FlusherSet::start(&folders, width, configs.get(JOURNAL_FLUSH_BYTES));
        self.flusher = Some(flusher.clone());
        let local_partitions = LocalPartitions::new(LocalPartitionsParts {
            broker: self.config.node_id,
            quorum: quorum.clone(),
            folders: folders.clone(),
            flusher,
            controller,
            config: ReplicaConfig::of(&self.config.kafka, self.tls.node_connector(), self.bucket.clone()),
            node: self.config.clone(),
        });
        local_partitions
            .canary()
            .update(|report| (report.crashes_ms, report.lacked_memory) = (crashes_ms, lacked_memory));
        self.replicas.set(local_partitions.clone());
        self.local_partitions = Some(local_partitions.clone());
        self.log_folders = Some(folders.clone());
        folders.online().try_for_each(|folder| folder.start_journal())?;
        Ok((local_partitions, folders))
    }

    /// Starts the session. Returns the broker epoch once this node's own image includes the registration.
    async fn register(&self, node: &ClusterMember, registration: BrokerRegistration, canary: Canary) -> BrokerEpoch {
        let parts = SessionParts {
            canary,
            node: node.clone(),
            registration,
            heartbeat_every: self.config.kafka.get(BROKER_HEARTBEAT_INTERVAL),
            silence_max: self.config.kafka.get(BROKER_SESSION_TIMEOUT) / 2,
            ready: self.logs_open.subscribe(),
            wants_shutdown: self.wants_shutdown.subscribe(),
            epoch: self.epoch.clone(),
            diverged: self.fatal.clone(),
        };
        self.control.handle().spawn(session::run(parts, self.control_stop.subscribe()));
        let mut epochs = self.epoch.subscribe();
        loop {
            let epoch = epochs
                .wait_for(|epoch| *epoch != session::NOT_REGISTERED)
                .await
                .map_or(session::NOT_REGISTERED, |epoch| *epoch);
            let registered_at = RaftIndex(u64::try_from(epoch.0).unwrap_or(0));
            if node.quorum.await_applied(registered_at, Duration::from_secs(1)).await {
                return epoch;
            }
            if node.quorum.disconnection_hint().is_some() {
                self.health.starting(format!(
                    "registered, but the controller has not reached this node at {}. If that name has a new address, \
                     DNS caches may still hold the old one",
                    self.config.cluster_listener.advertised
                ));
            }
        }
    }

    /// Lets the partitions follow the image, and tells them the epoch of each later registration of this process.
    fn start_local_partitions(&mut self, local_partitions: LocalPartitions) {
        let (mut epochs, stop) = (self.epoch.subscribe(), self.hosted_stop.subscribe());
        epochs.mark_unchanged();
        let told = local_partitions.clone();
        tokio::spawn(async move {
            while epochs.changed().await.is_ok() {
                let epoch = *epochs.borrow_and_update();
                told.set_broker_epoch(epoch);
            }
        });
        self.local_partitions_task = Some(tokio::spawn(async move { local_partitions.run(stop).await }));
    }

    /// Resolves once the image shows this registration as unfenced.
    async fn wait_until_unfenced(&self, quorum: &Quorum) {
        let mut updates = quorum.subscribe();
        while !self.is_unfenced(&quorum.image()) {
            if matches!(updates.recv().await, Err(RecvError::Closed)) {
                // The quorum is gone. The watcher of `fatal` reports that.
                std::future::pending::<()>().await;
            }
        }
    }

    async fn open_replica_port(&mut self, services: Arc<Services>) -> Result<(), BrokerError> {
        let (listener, stop) = (self.config.replica_listener.clone(), self.ports_stop.subscribe());
        let serving = kafka::serve(services, self.tls.clone(), listener.clone(), true, stop).await;
        self.keep_port(&listener, serving)
    }

    async fn open_schema_port(&mut self, services: &Services) -> Result<(), BrokerError> {
        let Some(listener) = self.config.schema_listener.clone() else { return Ok(()) };
        let parts = ListenerParts {
            config: self.config.clone(),
            registry: services.registry.clone(),
            tls: self.tls.clone(),
            logins: services.logins.clone(),
            audit: services.audit.clone(),
        };
        let serving = registry_api::serve(parts, listener.clone(), self.ports_stop.subscribe()).await;
        self.keep_port(&listener, serving)
    }

    async fn open_client_ports(&mut self, services: Arc<Services>, node: ClusterMember) -> Result<(), BrokerError> {
        let (isolation, watched) = watch::channel(None);
        let close_time = self.config.kafka.get(ISOLATED_CLOSE);
        if !close_time.is_zero() {
            let session_timeout = self.config.kafka.get(BROKER_SESSION_TIMEOUT);
            let watch = IsolationWatch { node, session_timeout, close_time, isolation };
            self.control.handle().spawn(watch.run(self.control_stop.subscribe()));
        }
        self.client_ports.insert(ClientPorts::new(services, self.tls.clone(), watched)).open().await
    }

    /// Keeps the task of an open port, so that the stop can wait for it.
    fn keep_port(
        &mut self,
        listener: &ListenerConfig,
        serving: io::Result<(SocketAddr, JoinHandle<()>)>,
    ) -> Result<(), BrokerError> {
        let (address, task) = serving.map_err(|source| port_error(listener, source))?;
        logging::info!(listener = listener.name, %address, "listening");
        self.ports.push(task);
        Ok(())
    }

    /// Resolves once the logs are open. Until then the log and `/readyz` show how many are.
    async fn wait_for_logs(&self, partitions: &LocalPartitions) {
        let (mut ready, began) = (partitions.ready(), clock::now());
        let mut pause = FIRST_PROGRESS_AFTER;
        while tokio::time::timeout(pause, ready.wait_for(|open| *open)).await.is_err() {
            let (open, left) = (partitions.count(), partitions.opening_count());
            let work = if self.folder.was_clean() { "opening" } else { "recovering" };
            self.health.starting(format!("{work} the logs: {open} of {} are open", open + left));
            pause = PROGRESS_INTERVAL;
        }
        logging::info!(logs = partitions.count(), took = ?clock::now().duration_since(began), "the logs are open");
    }
}

fn admin_address_lookup(quorum: &Quorum) -> AdminAddressLookup {
    let connector = quorum.connector().clone();
    Arc::new(move |cluster_address: String| {
        let connector = connector.clone();
        Box::pin(async move { Ok(peers::describe(&connector, &cluster_address, String::new()).await?.admin_address) })
    })
}

fn stopped_early() -> BrokerError {
    BrokerError::Runtime(io::Error::other("the control runtime ended"))
}

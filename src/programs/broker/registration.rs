//! Builds the registration that this process sends to the controller.

use super::error::BrokerError;
use super::folder::DataFolder;
use highwater_config::node::{ListenerConfig, NodeConfig};
use highwater_ids::*;
use highwater_log::disk::folder_set::FolderSet;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::levels;
use highwater_platform::{disk, random};

/// A registration that lacks one fact: whether the log folder has lost data. It can be sent only after
/// [`complete`](Self::complete).
pub(crate) struct UnfinishedRegistration(BrokerRegistration);

impl UnfinishedRegistration {
    pub(crate) fn boot_id(&self) -> String {
        self.0.boot_id.clone()
    }

    /// Completes the registration. It reports a loss of all replicas (replication.md, rule 19). If only some log
    /// folders are lost, their replicas are reported one by one afterwards.
    pub(crate) fn complete(self, logs: &FolderSet) -> BrokerRegistration {
        BrokerRegistration { data_lost: logs.has_lost_all(), ..self.0 }
    }
}

/// Builds a registration with a new incarnation id. If the boot id cannot be read a new one is sent, so that data that
/// only the page cache could have held is not trusted.
pub(crate) fn registration(config: &NodeConfig, folder: &DataFolder) -> Result<UnfinishedRegistration, BrokerError> {
    let kafka_endpoints = config.kafka_listeners.iter().map(endpoint).collect::<Result<_, _>>()?;
    Ok(UnfinishedRegistration(BrokerRegistration {
        broker: config.node_id,
        directory: folder.directory_id(),
        incarnation: IncarnationId(random::uuid()),
        boot_id: disk::boot_id().unwrap_or_else(|_| random::uuid().to_string()),
        clean_stop: folder.was_clean(),
        data_lost: false,
        kafka_endpoints,
        replica_endpoint: endpoint(&config.replica_listener)?,
        cluster_endpoint: endpoint(&config.cluster_listener)?,
        admin_endpoint: endpoint(&config.admin_listener)?,
        rack: config.rack.clone(),
        version: levels::own_version(),
    }))
}

/// Returns the advertised address of a listener. An IPv6 host may be in brackets.
fn endpoint(listener: &ListenerConfig) -> Result<Endpoint, BrokerError> {
    let wrong = || BrokerError::Address { listener: listener.name.clone(), address: listener.advertised.clone() };
    let (host, port) = listener.advertised.rsplit_once(':').ok_or_else(wrong)?;
    let port = port.parse::<u16>().ok().filter(|port| *port != 0).ok_or_else(wrong)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() {
        return Err(wrong());
    }
    Ok(Endpoint { listener: listener.name.clone(), host: host.to_string(), port })
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_log::disk::folder_set::opening::FolderSetConfig;

    #[test]
    fn a_folder_whose_disk_failed_is_registered_as_lossy_until_that_was_told() {
        let data = tempfile::tempdir().unwrap();
        let listener =
            || ListenerConfig { name: "x".into(), bind: "x:1".into(), advertised: "x:1".into(), ..Default::default() };
        let config = NodeConfig {
            node_id: BrokerId(1),
            data_dir: data.path().into(),
            log_dirs: Vec::new(),
            is_broker: true,
            is_controller: true,
            rack: None,
            kafka_listeners: Vec::new(),
            replica_listener: listener(),
            cluster_listener: listener(),
            tls: Default::default(),
            admin_listener: listener(),
            schema_listener: None,
            controllers: Vec::new(),
            bootstrap_controllers: Vec::new(),
            is_new_cluster: false,
            existing_cluster: None,
            topics: Default::default(),
            initial_users: Default::default(),
            kafka: Default::default(),
        };
        let folder = DataFolder::open(data.path(), BrokerId(1)).unwrap();
        let registers = || {
            let logs = FolderSet::open(&FolderSetConfig::of_data_dir(data.path(), true)).unwrap();
            (registration(&config, &folder).unwrap().complete(&logs).data_lost, logs)
        };
        registers().1.note_loss_reported().unwrap();
        assert!(!registers().0);
        disk::write_atomic(&data.path().join("partitions/.lossy"), b"").unwrap();
        assert!(registers().0);
        let (lost, logs) = registers();
        assert!(lost, "the loss is reported until a process has registered");
        assert!(logs.forget_loss());
        drop(logs);
        assert!(!registers().0);
    }

    #[test]
    fn advertised_addresses() {
        let of = |advertised: &str| {
            endpoint(&ListenerConfig {
                name: "x".into(),
                bind: String::new(),
                advertised: advertised.into(),
                ..Default::default()
            })
            .map(|e| (e.host, e.port))
            .ok()
        };
        assert_eq!(of("node-1:9092"), Some(("node-1".into(), 9092)));
        assert_eq!(of("[::1]:9092"), Some(("::1".into(), 9092)));
        for wrong in ["node-1", ":9092", "node-1:0", "node-1:70000", "node-1:"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }
}

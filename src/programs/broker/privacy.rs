//! Keeps other users of the machine out of the folders of a secure node.

use highwater_config::node::NodeConfig;
use highwater_config::tls::{BetweenNodes, SecurityProtocol};
use highwater_platform::disk::private;
use std::io::ErrorKind;

/// Closes the folders, because they hold records and SCRAM keys. Their group keeps its rights, for backups. A node
/// without TLS and logins keeps its modes: every local user can read its records through a port anyway.
pub(crate) fn protect_folders(config: &NodeConfig) {
    let is_plain = config.kafka_listeners.iter().all(|listener| listener.protocol == SecurityProtocol::Plaintext);
    if is_plain && config.tls.between_nodes == BetweenNodes::Off {
        return;
    }
    for folder in config.log_dirs.iter().chain([&config.data_dir]) {
        if let Err(error) = private::close_to_others(folder)
            && error.kind() != ErrorKind::NotFound
        {
            logging::warn!(folder = %folder.display(), %error, "every local user can read this folder; run `chmod o=` on it");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_a_secure_node_closes_its_folders() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::set_permissions(folder.path(), PermissionsExt::from_mode(0o755)).unwrap();
        let given = [("node_id".into(), "1".into()), ("data_dir".into(), folder.path().display().to_string())];
        let mut config = NodeConfig::load(None, [], &given).unwrap();
        for (protocol, mode) in [(SecurityProtocol::Plaintext, 0o755), (SecurityProtocol::SaslSsl, 0o750)] {
            config.kafka_listeners[0].protocol = protocol;
            protect_folders(&config);
            assert_eq!(folder.path().metadata().unwrap().permissions().mode() & 0o777, mode);
        }
    }
}

//! Loads the settings that protect the admin port.

use super::callers::Callers;
use super::logins::AdminLogins;
use highwater_admin_api::role::Role;
use highwater_config::admin::{ANONYMOUS_RECORDS, ANONYMOUS_ROLE, TOKENS_FILE};
use highwater_config::node::NodeConfig;
use highwater_config::tls::{BetweenNodes, ClientAuth};
use highwater_security::acl::settings::AclSettings;
use highwater_security::audit::log::AuditLog;
use highwater_security::sasl::logins::Logins;
use highwater_security::session::Seal;
use highwater_security::tls::node::NodeTls;
use std::sync::Arc;

/// The credentials and the audit log of the port. A node loads them before it waits for its cluster, so that a wrong
/// setting shows at once. Cheap to clone.
#[derive(Clone)]
pub struct Protection {
    pub(super) callers: Arc<Callers>,
    pub(super) audit: Option<AuditLog>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot protect the admin port: {0}")]
pub struct ProtectionError(String);

impl Protection {
    pub fn load(config: &NodeConfig, tls: Arc<NodeTls>, logins: Arc<Logins>) -> Result<Protection, ProtectionError> {
        let mut callers = Callers::new(config, tls).map_err(ProtectionError)?;
        callers.logins = AdminLogins::of(config, logins, Seal::of(&config.kafka).map_err(ProtectionError)?);
        if callers.anonymous_role() > Some(Role::Viewer) && guards_other_ports(config) {
            logging::warn!(
                address = config.admin_listener.bind,
                "the admin port is open: logins and ACLs do not apply there, so anybody who reaches it can change \
                 the cluster; set admin_listener.protocol = SSL and {TOKENS_FILE}, and leave out {ANONYMOUS_ROLE}"
            );
        }
        if config.kafka.get(ANONYMOUS_RECORDS) && callers.anonymous_role().is_some() && guards_other_ports(config) {
            logging::warn!(
                address = config.admin_listener.bind,
                "anybody who reaches the admin port can read all records, whatever the ACLs say; leave out \
                 {ANONYMOUS_RECORDS}"
            );
        }
        let audit =
            AuditLog::start(config, callers.is_protected() || guards_other_ports(config)).map_err(ProtectionError)?;
        Ok(Protection { callers: Arc::new(callers), audit })
    }

    /// Checks the port's credentials as [`load`](Self::load) does, but opens no audit log.
    pub fn check(config: &NodeConfig, tls: Arc<NodeTls>) -> Result<(), ProtectionError> {
        Callers::new(config, tls).and_then(|_| Seal::of(&config.kafka)).map(drop).map_err(ProtectionError)
    }

    /// Returns the node's audit log, which the Kafka listeners share with this port.
    pub fn audit_log(&self) -> Option<AuditLog> {
        self.audit.clone()
    }

    pub(crate) fn logins(&self) -> Option<&AdminLogins> {
        self.callers.logins.as_ref()
    }

    pub(crate) fn is_on(&self) -> bool {
        self.callers.is_protected()
    }
}

fn guards_other_ports(config: &NodeConfig) -> bool {
    AclSettings::of(config).is_some()
        || config.tls.between_nodes != BetweenNodes::Off
        || config
            .client_listeners()
            .any(|listener| listener.protocol.has_sasl() || listener.client_auth != ClientAuth::None)
}

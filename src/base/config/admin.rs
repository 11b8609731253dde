//! The broker configs that protect the admin port.

use super::declare::*;
use super::definition::Kind;

configs! {
    BROKER_CONFIGS: Broker;
    /// File with the hashes and roles of the admin port's tokens. The node reads it again every second.
    TOKENS_FILE: String = define("highwater.admin.tokens.file", "", TEXT);
    /// Roles of client certificates on the admin port, by their user names, such as admin:alice;viewer+records:bob.
    CERTIFICATE_ROLES: String = define("highwater.admin.certificate.roles", "", TEXT);
    /// Role of callers without credentials on the admin port. If empty, it is none once the file has tokens, certificate
    /// roles or logins, and admin on a port without TLS.
    ANONYMOUS_ROLE: String =
        define("highwater.admin.anonymous.role", "", Kind::OneOf(&["none", "viewer", "operator", "admin"]));
    /// Lets callers without credentials read records through the admin port, and send them if their role is at least
    /// operator. ACLs do not apply there. Set it on all nodes.
    ANONYMOUS_RECORDS: bool = define("highwater.admin.anonymous.records", "false", BOOLEAN);
    /// File for the audit log of the admin port and the Kafka listeners. If empty, a node that checks credentials or
    /// ACLs on any port uses audit.log in the data folder, and other nodes write none.
    AUDIT_FILE: String = define("highwater.admin.audit.file", "", TEXT);
    /// Size at which a new file of the audit log begins. Seven older files are kept.
    AUDIT_FILE_BYTES: u64 = define("highwater.admin.audit.file.bytes", "16777216", at_least(1_024));
}

//! The broker configs that protect the admin port.

use super::definition::{Definition, Effect, Kind};

pub const TOKENS_FILE: &str = "highwater.admin.tokens.file";
pub const CERTIFICATE_ROLES: &str = "highwater.admin.certificate.roles";
pub const ANONYMOUS_ROLE: &str = "highwater.admin.anonymous.role";
pub const ANONYMOUS_RECORDS: &str = "highwater.admin.anonymous.records";
pub const AUDIT_FILE: &str = "highwater.admin.audit.file";
pub const AUDIT_FILE_BYTES: &str = "highwater.admin.audit.file.bytes";

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

pub(super) const DEFINITIONS: &[Definition] = &[
    define(
        TOKENS_FILE,
        "",
        Kind::Text,
        "File with the hashes and roles of the admin port's tokens. The node reads it again every second.",
    ),
    define(
        CERTIFICATE_ROLES,
        "",
        Kind::Text,
        "Roles of client certificates on the admin port, by their user names, such as \
         admin:alice;viewer+records:bob.",
    ),
    define(
        ANONYMOUS_ROLE,
        "",
        Kind::OneOf(&["none", "viewer", "operator", "admin"]),
        "Role of callers without credentials on the admin port. If empty, it is none once tokens or certificate \
         roles are configured, and admin on a port without TLS.",
    ),
    define(
        ANONYMOUS_RECORDS,
        "false",
        Kind::Boolean,
        "Lets callers without credentials read records through the admin port, and send them if their role is at \
         least operator. ACLs do not apply there. Set it on all nodes.",
    ),
    define(
        AUDIT_FILE,
        "",
        Kind::Text,
        "File for the audit log of the admin port and the Kafka listeners. If empty, a node that checks \
         credentials or ACLs on any port uses audit.log in the data folder, and other nodes write none.",
    ),
    define(
        AUDIT_FILE_BYTES,
        "16777216",
        Kind::Int { min: 1024, max: i64::MAX },
        "Size at which a new file of the audit log begins. Seven older files are kept.",
    ),
];

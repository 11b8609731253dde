//! One node with ACLs, its super user, and a user whose rights the test sets.

use super::requests::{all_acls, find_coordinator, metadata, offset_fetch};
use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::metadata::access::acl::{Operation, PatternType, Permission, ResourceType};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::*;
use std::fmt::Debug;
use uuid::Uuid;

pub const TOPIC_DENIED: i16 = 29;
pub const GROUP_DENIED: i16 = 30;
pub const CLUSTER_DENIED: i16 = 31;
pub const TRANSACTION_DENIED: i16 = 53;
pub const TOKEN_DENIED: i16 = 65;
pub const NO_ERRORS: [i16; 0] = [];
pub const CLUSTER: &str = "kafka-cluster";

pub type Right = (Operation, ResourceType, &'static str);

pub struct Stage {
    pub admin: Connection,
    pub alice: Connection,
    pub nodes: Nodes,
}

impl Stage {
    pub fn start(name: &str) -> Stage {
        let mut nodes = Nodes::new(name, 1);
        nodes.set("offsets.topic.num.partitions", "1").set("transaction.state.log.num.partitions", "1");
        nodes.set("delegation.token.secret.key", "the key of this test, which is long enough");
        nodes.listener("sasl", "SASL_PLAINTEXT").users(&["admin", "alice", "bob"]).acls().start();
        Stage::log_in(nodes)
    }

    pub fn restart(mut self) -> Stage {
        self.nodes.kill(1);
        self.nodes.start_node(1);
        Stage::log_in(self.nodes)
    }

    fn log_in(nodes: Nodes) -> Stage {
        let mut admin = nodes.login(1, "sasl", "admin");
        wait_for("both coordinators have loaded their logs", DEADLINE, || {
            let found = [0, 1].map(|kind| admin.call(4, &find_coordinator(4, kind)));
            let unknown = DescribeTransactionsRequest::default().with_transactional_ids(vec![text("unknown")]);
            (errors(&(found, admin.call(8, &offset_fetch(8)), admin.call(0, &unknown))) == [105]).then_some(())
        });
        Stage { admin, alice: nodes.login(1, "sasl", "alice"), nodes }
    }

    /// Replaces all ACLs with these rights of alice.
    pub fn grant_only(&mut self, rights: &[Right]) {
        let deleted = self.admin.call(3, &DeleteAclsRequest::default().with_filters(vec![all_acls()]));
        let created =
            self.admin.call(3, &CreateAclsRequest::default().with_creations(rights.iter().map(grant).collect()));
        assert_eq!(errors(&(deleted, created)), NO_ERRORS);
    }

    pub fn create_topic(&mut self, name: &str) -> Uuid {
        self.admin.create_topic(name, 1);
        self.admin.call(12, &metadata(&[name])).topics[0].topic_id
    }
}

pub fn grant((operation, resource_type, name): &Right) -> AclCreation {
    AclCreation::default()
        .with_resource_type(*resource_type as i8)
        .with_resource_name(text(name))
        .with_resource_pattern_type(PatternType::Literal as i8)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(*operation as i8)
        .with_permission_type(Permission::Allow as i8)
}

/// Returns the distinct error codes of a response of any shape, sorted.
pub fn errors(response: &impl Debug) -> Vec<i16> {
    let shown = format!("{response:?}").replace("partition_error_code", "error_code");
    let fields = shown.split(" error_code: ").skip(1).filter_map(|rest| rest.split([',', ' ']).next());
    let mut codes: Vec<i16> = fields.map(|code| code.parse().expect("a number")).filter(|code| *code != 0).collect();
    codes.sort_unstable();
    codes.dedup();
    codes
}

//! The operator who creates, deletes and lists ACLs, through Kafka's API and the admin API.

use super::model::{self, Model, OPEN, OPEN_MISSING, PREFIX, TYPES};
use crate::clients::client::{Client, check};
use crate::cluster::node::Node;
use crate::machine::host::Host;
use crate::report;
use highwater_admin_api::access::acl_message;
use highwater_client::messages::text;
use highwater_metadata::access::acl::{Acl, AclEntry, Operation, PatternType, Permission, ResourceType};
use highwater_metadata::access::principal::Principal;
use highwater_proto::admin::acls_client::AclsClient;
use highwater_proto::admin::{ChangeAclsRequest, ListAclsRequest};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Shorter than the time after which a broker confirms a change that it has not applied itself.
const TIMEOUT: Duration = Duration::from_secs(3);

pub struct Operator<'a> {
    pub model: &'a Model,
    pub client: Rc<Client>,
    /// The ACLs that may be deleted. No request to create one of them can still be on its way.
    pub removable: Vec<Acl>,
}

impl Operator<'_> {
    /// Creates an ACL that has never existed, or deletes one. So a late request changes nothing.
    pub async fn change_one(&mut self, hosts: &[Host]) {
        let place = self.client.chance().between(0, 16) as usize;
        if place < self.removable.len() {
            let acl = self.removable.swap_remove(place);
            self.change(&acl, false).await;
            return;
        }
        let acl = self.draw(hosts);
        let is_new = !self.model.versions.borrow().iter().any(|acls| acls.contains(&acl));
        if is_new && self.change(&acl, true).await {
            self.removable.push(acl);
        }
    }

    /// Repeats a change until a broker confirms it. Returns whether the first attempt succeeded.
    pub async fn change(&self, acl: &Acl, creates: bool) -> bool {
        let (model, mut is_first) = (self.model, true);
        let mut acls = model.versions.borrow()[model.newest()].clone();
        let _ = if creates { acls.insert(acl.clone()) } else { acls.remove(acl) };
        model.versions.borrow_mut().push(acls);
        self.client.tell(format_args!("version {}: creates: {creates}; {acl:?}", model.newest()));
        loop {
            let node = self.client.chance().choose(&model.run.cluster.brokers()).clone();
            if node.is_ready() {
                let is_kafka = self.client.chance().one_in(2);
                let is_confirmed = if is_kafka {
                    self.by_kafka(&node, acl, creates).await
                } else {
                    by_admin(&node, acl, creates).await
                };
                if is_confirmed {
                    model.raise_floor(node.id, model.newest());
                    report::count("ACLs changed", 1);
                    return is_first;
                }
                is_first = false;
            }
            self.client.pause(20, 200).await;
        }
    }

    fn draw(&self, hosts: &[Host]) -> Acl {
        use Operation::*;
        let mut chance = self.client.chance();
        let resource_type = *chance.choose(&[TYPES[0], TYPES[0], TYPES[1], TYPES[2]]);
        let operations: &[Operation] = match resource_type {
            ResourceType::Topic => {
                &[Read, Read, Read, Write, Write, All, Describe, Delete, Alter, AlterConfigs, DescribeConfigs]
            }
            ResourceType::Group => &[Read, Read, All, Describe, Delete],
            _ => &[Write, Write, All, Describe],
        };
        let (length, name) =
            (chance.between(PREFIX.len() as u64 + 1, OPEN.len() as u64 + 1), *chance.choose(&[OPEN, OPEN_MISSING]));
        let pattern = match chance.one_in(3) {
            true => model::pattern(resource_type, PatternType::Literal, name),
            false => model::pattern(resource_type, PatternType::Prefixed, &OPEN[..length as usize]),
        };
        let permission = if chance.one_in(4) { Permission::Deny } else { Permission::Allow };
        // A denial for all hosts would hit the operator too.
        let is_for_all = permission == Permission::Allow && chance.one_in(5);
        let host = if is_for_all { "*".into() } else { chance.choose(hosts).address().to_string() };
        let principal = Principal::user(*chance.choose(&["*", "*", "*", "ANONYMOUS", "ANONYMOUS", "other"]));
        Acl { pattern, entry: AclEntry { principal, host, operation: *chance.choose(operations), permission } }
    }

    async fn by_kafka(&self, node: &Node, Acl { pattern, entry }: &Acl, creates: bool) -> bool {
        self.client.add_address(node);
        let version = self.client.chance().between(1, 4) as i16;
        if creates {
            let creation = AclCreation::default()
                .with_resource_type(pattern.resource_type as i8)
                .with_resource_name(text(&pattern.name))
                .with_resource_pattern_type(pattern.pattern_type as i8)
                .with_principal(text(&entry.principal.to_string()))
                .with_host(text(&entry.host))
                .with_operation(entry.operation as i8)
                .with_permission_type(entry.permission as i8);
            let request = CreateAclsRequest::default().with_creations(vec![creation]);
            let response = self.client.call(node.id, version, &request, TIMEOUT).await;
            return response.and_then(|response| check(response.results[0].error_code)).is_ok();
        }
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(pattern.resource_type as i8)
            .with_resource_name_filter(Some(text(&pattern.name)))
            .with_pattern_type_filter(pattern.pattern_type as i8)
            .with_principal_filter(Some(text(&entry.principal.to_string())))
            .with_host_filter(Some(text(&entry.host)))
            .with_operation(entry.operation as i8)
            .with_permission_type(entry.permission as i8);
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        self.client.call(node.id, version, &request, TIMEOUT).await.is_ok_and(|response| {
            let result = &response.filter_results[0];
            result.error_code == 0 && result.matching_acls.iter().all(|acl| acl.error_code == 0)
        })
    }
}

async fn by_admin(node: &Node, acl: &Acl, creates: bool) -> bool {
    let mut client = AclsClient::new(node.admin(TIMEOUT));
    let request = ChangeAclsRequest { acls: vec![acl_message::encode(acl)] };
    let outcome = if creates { client.add(request).await } else { client.remove(request).await };
    outcome.err().is_none_or(|status| !creates && status.code() == tonic::Code::NotFound)
}

/// Returns the ACLs of a ready broker. One that is starting serves no client, and may be behind.
pub async fn list(node: &Node) -> Option<BTreeSet<Acl>> {
    let process = node.process().filter(|_| node.is_ready())?;
    let listed = AclsClient::new(node.admin(TIMEOUT)).list(ListAclsRequest::default()).await.ok()?;
    let acls = listed.get_ref().acls.iter().filter_map(|acl| acl_message::decode(acl).ok()).collect();
    (node.process() == Some(process)).then_some(acls)
}

//! Finds the ACLs for groups that begin or cease to count when the groups claim changes.

use super::inquiry::Inquiry;
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use highwater_admin_api::access::group_acls;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_ids::BrokerId;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::levels::Feature;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::{DescribeNodeRequest, LoginFacts, Loss, LossKind, NodeFacts};
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NODE_CALL: CallTerms = CallTerms::wait(Duration::from_millis(1_500)).skip_fenced();

pub(super) async fn find(inquiry: &Inquiry, changes: &[LossyChange]) -> Vec<Vec<Loss>> {
    let mut all = Vec::new();
    for change in changes {
        all.push(of_change(inquiry, change).await.unwrap_or_default());
    }
    all
}

/// Returns the groups claim in each node's file. It is `None` for a node that does not respond.
pub(crate) async fn claims_in_files(parts: &AdminParts) -> BTreeMap<BrokerId, Option<String>> {
    let here = |_| async {
        let logins = LoginFacts { file_groups_claim: parts.config.kafka.get(GROUPS_CLAIM), ..Default::default() };
        Ok(NodeFacts { logins: Some(logins), ..Default::default() })
    };
    let requests = parts.nodes.all().into_iter().map(|node| (node, DescribeNodeRequest::default()));
    let told = parts.nodes.ask_all(requests, rpc::doctor::DESCRIBE_NODE, NODE_CALL, here).await;
    let claim = |facts: NodeFacts| facts.logins.unwrap_or_default().file_groups_claim;
    told.into_iter().map(|(node, facts)| (node, facts.ok().map(claim))).collect()
}

async fn of_change(inquiry: &Inquiry, change: &LossyChange) -> Option<Vec<Loss>> {
    let (LossyChange::Configs(change), image) = (change, &inquiry.image) else { return None };
    let is_possible = change.resource == ConfigResource::BrokerDefault && image.allows(Feature::SignOn);
    let new = change.set.get(GROUPS_CLAIM.name()).filter(|_| is_possible)?.as_deref();
    let old = image.configs.own(&ConfigResource::BrokerDefault)(GROUPS_CLAIM.name());
    let acls = Some(group_acls::all(&image.access)).filter(|acls| old != new && !acls.is_empty())?;
    let files = match old.is_some() && new.is_some() {
        true => None,
        false => inquiry.ask(claims_in_files(&inquiry.parts)).await,
    };
    // A silent node counts as one without a claim, so the command rather asks once too often.
    let files = files.map_or(vec![None], |files| files.into_values().collect());
    let effects = BTreeSet::from_iter(files.iter().filter_map(|file| {
        let file = file.as_deref().unwrap_or_default();
        effect(old.unwrap_or(file), new.unwrap_or(file))
    }));
    let tokens = group_acls::logins_without_groups(&image.access).filter(|_| !effects.is_empty());
    let texts =
        effects.iter().map(|effect| format!("with this {GROUPS_CLAIM}, {effect}: {}", group_acls::quoted(&acls)));
    let loss = |description| Loss { kind: LossKind::Access.into(), records: Some(0), description };
    Some(texts.chain(tokens).map(loss).collect())
}

fn effect(old_claim: &str, new_claim: &str) -> Option<&'static str> {
    match (old_claim, new_claim) {
        _ if old_claim == new_claim => None,
        ("", _) => Some("the ACLs for groups begin to count"),
        (_, "") => Some("the ACLs for groups cease to count, denials too"),
        _ => Some("the ACLs for groups may match other people"),
    }
}

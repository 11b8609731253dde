//! `highwater acl why`: asks the cluster which rule allows or denies an operation.

use super::{acl_json, sentence_of};
use crate::cluster_access::{ClusterAccess, call_error_or_upgrade};
use crate::json;
use crate::output::{self, Format};
use anyhow::ensure;
use highwater_admin_api::access::{acl_message, sentence};
use highwater_metadata::access::acl::{Acl, AclEntry, Operation, ResourceType};
use highwater_proto::admin::DecidingRule as Rule;
use highwater_proto::admin::{ExplainRequest, Explanation};
use highwater_security::acl::resource::operations_of;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The end of the command if the cluster denies one of the operations. It has an exit code of its own, so that a script
/// cannot take a failure for a denial.
#[derive(Debug, thiserror::Error)]
#[error("denied")]
pub struct Denied;

pub(super) async fn run(
    acls: BTreeSet<Acl>,
    groups: &[String],
    access: &ClusterAccess,
    format: Format,
) -> anyhow::Result<()> {
    let questions = BTreeSet::from_iter(acls.into_iter().flat_map(single_operations));
    ensure!(!questions.is_empty(), "there is no sentence to ask about");
    let mut client = access.acls().await?;
    let (mut objects, mut is_allowed) = (Vec::new(), true);
    for question in questions {
        let request = ExplainRequest { question: Some(acl_message::encode(&question)), groups: groups.to_vec() };
        let too_old = "this node's release cannot explain decisions; upgrade the cluster";
        let explained = client.explain(request).await.map_err(|status| call_error_or_upgrade(status, too_old))?;
        let (question, explanation) = (sentence::write(&question), explained.into_inner());
        is_allowed &= explanation.allowed;
        match format {
            Format::Json => objects.push(to_json(&question, &explanation)?),
            Format::Table => print(&question, &explanation)?,
        }
    }
    if format == Format::Json {
        output::json(&json!({ "allowed": is_allowed, "decisions": objects }))?;
    }
    if is_allowed { Ok(()) } else { Err(Denied.into()) }
}

/// "Do anything with" asks about each operation that the resource has.
fn single_operations(acl: Acl) -> Vec<Acl> {
    let operations = operations_of(acl.pattern.resource_type);
    if acl.entry.operation != Operation::All || acl.pattern.resource_type == ResourceType::Role || operations.is_empty()
    {
        return vec![acl];
    }
    let with = |&operation| Acl { pattern: acl.pattern.clone(), entry: AclEntry { operation, ..acl.entry.clone() } };
    operations.iter().map(with).collect()
}

fn print(question: &str, explanation: &Explanation) -> anyhow::Result<()> {
    output::line(format!("{}: {question}", if explanation.allowed { "allowed" } else { "denied" }))?;
    let reason = match (explanation.rule(), &explanation.deciding_acl) {
        (_, Some(acl)) => format!("of the ACL: {}", sentence_of(acl)?),
        (Rule::AclsOff, _) => "ACLs are not enforced; authorizer.class.name=standard turns them on".into(),
        (Rule::SuperUser, _) => "the user is in super.users".into(),
        (Rule::OpenResource, _) => "no ACL matches the resource, and allow.everyone.if.no.acl.found is on".into(),
        (Rule::NoGrant, _) => "no ACL allows it".into(),
        (Rule::Acl | Rule::Unspecified, None) => "of a rule that this release does not know".into(),
    };
    output::line(format!("  because {reason}"))?;
    if !explanation.other_acls.is_empty() {
        output::line("  in another group (--group), or at another address (from ADDRESS), these would decide:")?;
    }
    explanation.other_acls.iter().try_for_each(|acl| output::line(format!("    {}", sentence_of(acl)?)))?;
    explanation.remarks.iter().try_for_each(|remark| output::line(format!("  {remark}")))
}

fn to_json(question: &str, explanation: &Explanation) -> anyhow::Result<Value> {
    let deciding = explanation.deciding_acl.as_ref().map(acl_json).transpose()?;
    let others: Vec<Value> = explanation.other_acls.iter().map(acl_json).collect::<anyhow::Result<_>>()?;
    Ok(json::with(explanation, json!({ "question": question, "deciding_acl": deciding, "other_acls": others })))
}

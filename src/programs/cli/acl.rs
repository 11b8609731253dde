//! `highwater acl`: adds, lists and removes ACLs, written as sentences, and explains their decisions.

pub mod why;

use super::cluster_access::{AclsClient, ClusterAccess, call_error};
use super::json;
use super::output::{self, Format};
use anyhow::{Context, anyhow};
use clap::{Args, Subcommand};
use highwater_admin_api::access::{acl_message, sentence};
use highwater_metadata::access::acl::Acl;
use highwater_proto::admin::{self as proto, ChangeAclsRequest, ExplainRequest, ListAclsRequest};
use highwater_text::escape::escaped;
use highwater_text::quoting;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const SENTENCES: &str = "\
Sentences:
  USER may [not] OPERATIONS RESOURCE [from IP-ADDRESS]
  USER may [not] act as ROLE [from IP-ADDRESS]

  USER        alice, User:alice, everyone; Group:NAME for logins whose token names this group
  OPERATIONS  read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action,
              idempotent-write, create-tokens, describe-tokens; several with `and`; or: do anything with
  RESOURCE    topic NAME, topics starting with PREFIX, all topics; the same for group, subject, transactional-id,
              delegation-token and user; or: the cluster
  ROLE        viewer, operator or admin, for logins on the admin port; a role gives no records

Examples:
  highwater acl add alice may read topic orders
  highwater acl add bob may not write topics starting with pay from 10.0.0.1
  highwater acl add shop may produce to topic orders with transactional-ids starting with shop-
  highwater acl add billing may consume topic orders in group billing
  highwater acl add Group:billing may read topics starting with pay
  highwater acl add Group:sre may act as operator
  highwater acl why alice may read topic orders --group /interns
  highwater acl list > acls.txt              and to restore them: highwater acl add - < acls.txt";

const WHY_EXAMPLES: &str = "\
The exit code is 0 if all operations are allowed, 3 if one is denied, and 1 if the command fails.

Examples:
  highwater acl why alice may read topic orders --group /interns
  highwater acl why billing may consume topic orders in group billing from 10.0.0.1
  highwater acl why Group:sre may act as operator";

#[derive(Debug, Args)]
#[command(after_help = SENTENCES)]
pub struct Acls {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Allow or deny something; a denial wins over every permission
    #[command(after_help = SENTENCES)]
    Add(Sentence),
    /// Print the ACLs as sentences that `add` and `remove` accept
    List {
        /// Only the ACLs that name this user or Group:NAME, and those for everyone
        user: Option<String>,
    },
    /// Remove exactly the ACLs that the sentence stands for
    #[command(after_help = SENTENCES)]
    Remove(Sentence),
    /// Tell whether the sentence is true, and which ACL decides
    #[command(after_help = WHY_EXAMPLES)]
    Why {
        #[command(flatten)]
        sentence: Sentence,
        /// A group in the user's token, which the cluster cannot know; may be repeated
        #[arg(long = "group", value_name = "NAME")]
        groups: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct Sentence {
    /// The sentence, or - to read one from each line of standard input
    #[arg(required = true, value_name = "WORD")]
    words: Vec<String>,
}

pub async fn run(acls: Acls, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match acls.command {
        Command::Add(sentence) => change(&sentence.read()?, true, access, format).await,
        Command::Remove(sentence) => change(&sentence.read()?, false, access, format).await,
        Command::Why { sentence, groups } => why::run(sentence.read()?, &groups, access, format).await,
        Command::List { user } => {
            let principal = user.map(|user| sentence::principal(&user).to_string());
            let request = ListAclsRequest { principal, include_roles: true };
            let mut client = access.acls().await?;
            let mut answer = client.list(request).await.map_err(call_error)?.into_inner();
            answer.acls.sort_by(|a, b| a.principal.cmp(&b.principal));
            if format == Format::Table {
                answer.acls.iter().try_for_each(|acl| output::line(sentence_of(acl)?))?;
                if answer.acls.is_empty() {
                    output::note("no ACLs; to add one: highwater acl add alice may read topic orders");
                }
            }
            warn_of_idle_acls(&mut client, &answer.acls).await;
            finish(&answer.acls, Some(answer.enforced), format)
        }
    }
}

async fn change(acls: &BTreeSet<Acl>, is_adding: bool, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    for acl in acls.iter().filter(|_| is_adding) {
        sentence::check_effect(acl).map_err(|reason| anyhow!("\"{}\": {reason}", sentence::write(acl)))?;
    }
    let mut client = access.acls().await?;
    let mut messages: Vec<proto::Acl> = acls.iter().map(acl_message::encode).collect();
    // A long list takes several calls. Denials are added first and removed last, so nobody gains a right in between.
    messages.sort_by_key(|acl| acl.deny != is_adding);
    let (done, needless) = if is_adding { ("added", "exists already") } else { ("removed", "does not exist") };
    let (mut changed, mut enforced) = (Vec::new(), None);
    for part in messages.chunks(acl_message::CHANGES_MAX) {
        let request = ChangeAclsRequest { acls: part.to_vec() };
        let answer = if is_adding { client.add(request).await } else { client.remove(request).await };
        let answer = match answer {
            Err(status) if status.code() == tonic::Code::NotFound => None,
            answer => Some(answer.map_err(call_error)?.into_inner()),
        };
        enforced = answer.as_ref().map(|answer| answer.enforced).or(enforced);
        let answered = answer.unwrap_or_default().acls;
        for acl in part.iter().filter(|_| format == Format::Table) {
            let outcome = if answered.contains(acl) { done } else { needless };
            // A closed pipe must not stop the remaining changes.
            let _ = output::line(format!("{outcome}: {}", sentence_of(acl)?));
        }
        changed.extend(answered);
    }
    anyhow::ensure!(is_adding || !changed.is_empty(), "nothing was removed; `highwater acl list` prints the ACLs");
    if is_adding {
        warn_of_idle_acls(&mut client, &messages).await;
    }
    finish(&changed, enforced, format)
}

/// Warns if the cluster ignores the groups or roles in these ACLs. The remarks about one question tell both.
async fn warn_of_idle_acls(client: &mut AclsClient, acls: &[proto::Acl]) {
    let of_group = acls.iter().find(|acl| acl.principal.starts_with("Group:"));
    let has_role = acls.iter().any(|acl| acl.resource_type == "role");
    if of_group.is_none() && !has_role {
        return;
    }
    let principal = of_group.map_or("User:*", |acl| &acl.principal).into();
    let parts = if has_role { ["all", "role", "viewer"] } else { ["read", "topic", "*"] };
    let [operation, resource_type, name] = parts.map(String::from);
    let question = proto::Acl { principal, host: "*".into(), operation, resource_type, name, ..Default::default() };
    let remarks = match client.explain(ExplainRequest { question: Some(question), groups: Vec::new() }).await {
        Ok(explanation) => explanation.into_inner().remarks,
        Err(status) if status.code() == tonic::Code::Unimplemented => {
            vec!["This node's release ignores groups.".into()]
        }
        // The command has done its work, and the caller may lack the role for this call.
        Err(_) => Vec::new(),
    };
    remarks.iter().for_each(|remark| output::note(&format!("warning: {}", escaped(remark))));
}

fn finish(acls: &[proto::Acl], enforced: Option<bool>, format: Format) -> anyhow::Result<()> {
    if enforced == Some(false) {
        output::note("ACLs are stored, but not enforced yet: set authorizer.class.name=standard on every node");
    }
    if format == Format::Table {
        return Ok(());
    }
    let acls: Vec<Value> = acls.iter().map(acl_json).collect::<anyhow::Result<_>>()?;
    output::json(&json!({ "acls": acls, "enforced": enforced }))
}

pub(crate) fn acl_json(acl: &proto::Acl) -> anyhow::Result<Value> {
    Ok(json::with(acl, json!({ "sentence": sentence_of(acl)? })))
}

pub(crate) fn sentence_of(acl: &proto::Acl) -> anyhow::Result<String> {
    Ok(sentence::write(&acl_message::decode(acl).map_err(anyhow::Error::msg)?))
}

impl Sentence {
    fn read(&self) -> anyhow::Result<BTreeSet<Acl>> {
        let explain = |reason| anyhow!("{reason}; `highwater acl --help` shows examples");
        let parse_line = |line: &str| quoting::split(line).and_then(|words| sentence::parse(&words)).map_err(explain);
        let mut acls = BTreeSet::new();
        match self.words.as_slice() {
            [dash] if dash == "-" => {
                for (number, line) in (1..).zip(std::io::stdin().lines()) {
                    let line = line.context("cannot read standard input")?;
                    if !line.trim().is_empty() && !line.trim().starts_with('#') {
                        acls.extend(parse_line(&line).with_context(|| format!("line {number}"))?);
                    }
                }
            }
            [line] => acls.extend(parse_line(line)?),
            words => acls.extend(sentence::parse(words).map_err(explain)?),
        }
        Ok(acls)
    }
}

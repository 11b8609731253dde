//! `highwater whoami`: shows the caller as the cluster sees it.

use crate::acl::{acl_json, sentence_of};
use crate::admin_channel::bearer_token;
use crate::cluster_access::{ClusterAccess, call_error_or_upgrade};
use crate::json;
use crate::output::{self, Format};
use anyhow::{Context, anyhow};
use clap::Args;
use highwater_proto::admin::{CallerDescription, DescribeCallerRequest};
use highwater_text::escape::escaped;
use highwater_text::quoting::quote;
use highwater_text::times;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater whoami
  curl -H \"Authorization: Bearer $(highwater whoami --token)\" https://h1:8081/subjects")]
pub struct Whoami {
    /// Print only a fresh access token of the issuer, for another program; the cluster is not asked
    #[arg(long)]
    token: bool,
}

pub async fn run(whoami: Whoami, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    if whoami.token {
        let login = access.saved_login.as_ref().or(access.settings.login.as_ref());
        let login = login
            .with_context(|| format!("there is no login for {}; run `highwater login`", access.admin.join(",")))?;
        let token = bearer_token(login).await.map_err(|status| anyhow!("{}", escaped(status.message())))?;
        return if format == Format::Json {
            output::json(&json!({ "access_token": token }))
        } else {
            output::line(token)
        };
    }
    let caller = access.logins().await?.describe_caller(DescribeCallerRequest {}).await;
    let too_old = "this node's release cannot describe its caller; upgrade the cluster";
    print(caller.map_err(|status| call_error_or_upgrade(status, too_old))?.get_ref(), format)
}

pub(super) fn print(caller: &CallerDescription, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        let acls: Vec<Value> = caller.acls.iter().map(acl_json).collect::<anyhow::Result<_>>()?;
        return output::json(&json::with(caller, json!({ "acls": acls })));
    }
    let is_login = ["password", "bearer", "session"].contains(&caller.credential.as_str());
    let credential = match caller.credential.as_str() {
        "bearer" => "token of the issuer",
        "token" => "admin token",
        "certificate" => "client certificate",
        "node" => "certificate of a node",
        other => other,
    };
    let mut facts = vec![
        ("name", vec![quote(&caller.name)]),
        ("credential", vec![credential.into()]),
        ("role", Vec::from_iter(caller.role.clone())),
    ];
    facts.extend(caller.expiry_ms.map(|at_ms| ("expires", vec![format!("{} UTC", times::shown(at_ms))])));
    if is_login {
        let mut acls: Vec<String> = caller.acls.iter().map(sentence_of).collect::<anyhow::Result<_>>()?;
        acls.extend(caller.has_more_acls.then(|| "(and more, which `highwater acl list` shows)".into()));
        acls.extend(caller.super_user.then(|| "none apply to a super user".into()));
        facts.extend([("groups", caller.groups.iter().map(|group| quote(group)).collect()), ("ACLs", acls)]);
    } else {
        let records = if caller.reads_all_records { "those of all topics" } else { "none on the admin port" };
        facts.push(("records", vec![records.into()]));
    }
    for (label, values) in facts {
        output::line(format!("{label:<12}{}", values.first().map_or("none", String::as_str)))?;
        values.iter().skip(1).try_for_each(|value| output::line(format!("{:<12}{value}", "")))?;
    }
    Ok(())
}

//! `highwater schema delete`.

use crate::cluster_access::{SchemasClient, call_error};
use crate::confirmation;
use crate::output::{self, Format};
use clap::Args;
use highwater_proto::admin::DeleteSubjectRequest;
use highwater_text::words::named;
use serde_json::json;

#[derive(Debug, Args)]
pub(super) struct Delete {
    /// The subject
    subject: String,
    /// Delete only this version [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Remove versions that are deleted already. Consumers can then no longer read their records
    #[arg(long)]
    permanent: bool,
    /// Do not ask before --permanent
    #[arg(long, requires = "permanent")]
    yes: bool,
}

pub(super) async fn run(delete: Delete, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let Delete { subject, version, permanent, yes } = delete;
    if permanent && !yes {
        output::note("warning: consumers cannot read records whose schema is removed, and that cannot be undone");
        confirmation::ask_name("subject", &subject, "nothing was removed", "confirm")?;
    }
    let request = DeleteSubjectRequest { subject: subject.clone(), version, permanent };
    let versions = client.delete(request).await.map_err(call_error)?.into_inner().versions;
    match format {
        Format::Json => output::json(&json!({ "subject": subject, "versions": versions, "permanent": permanent })),
        Format::Table if permanent => output::line(format!("removed {} of {subject}", named("version", &versions))),
        Format::Table => output::line(format!(
            "deleted {} of {subject}; consumers can still read the records",
            named("version", &versions)
        )),
    }
}

//! Asks before `highwater topic delete` removes a stopped mirror, whose source may no longer have its records.

use super::calls;
use crate::admin::proto::{DescribeMirrorsRequest, MirrorState};
use crate::cli::cluster_access::ClusterAccess;
use crate::cli::{confirmation, output};

/// Succeeds for any other topic. If the links cannot be asked it only warns, because deleting is the way out of a full
/// disk.
pub async fn confirm_deletion(access: &ClusterAccess, name: &str, yes: bool) -> anyhow::Result<()> {
    let links = match calls::describe(access, DescribeMirrorsRequest::default()).await {
        Ok(described) => described.links,
        Err(error) => {
            output::note(&format!("warning: cannot check whether topic {name} is a stopped mirror: {error:#}"));
            return Ok(());
        }
    };
    for link in links {
        let mut copies = link.topics.iter().filter(|topic| topic.state() != MirrorState::Promoted);
        if copies.any(|topic| topic.name == name && !topic.reason.is_empty()) {
            let link = &link.name;
            output::note(&format!(
                "warning: link {link} reports a problem of topic {name}, so this may be the only copy of some records. \
                 A new copy has only the records that the source has now. To keep these, run `highwater mirror \
                 failover {link} {name}`"
            ));
            return if yes { Ok(()) } else { confirmation::ask(name, "nothing was deleted") };
        }
    }
    Ok(())
}

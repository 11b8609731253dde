//! Names the records that only one side of a link may have, before a copy or the link is deleted.

use super::calls;
use crate::cluster_access::ClusterAccess;
use crate::{confirmation, output};
use highwater_proto::admin::{DescribeMirrorsRequest, MirrorState};

/// Asks before `highwater topic delete` removes a mirror whose link does not see its source's records now. If the links
/// cannot be asked it only warns, because deleting is the way out of a full disk.
pub(crate) async fn confirm_deletion(access: &ClusterAccess, name: &str, yes: bool) -> anyhow::Result<()> {
    let links = match calls::describe(access, DescribeMirrorsRequest::default()).await {
        Ok(described) => described.links,
        Err(error) => {
            output::note(&format!("warning: cannot check whether topic {name} is a mirror: {error:#}"));
            return Ok(());
        }
    };
    for link in links {
        let mut copies = link.topics.iter().filter(|topic| topic.state() != MirrorState::Promoted);
        let Some(copy) = copies.find(|topic| topic.name == name) else { continue };
        let is_copied = copy.state() == MirrorState::Mirroring && copy.lag.is_some_and(|lag| lag.records.is_some());
        if !is_copied || !copy.reason.is_empty() || !link.problems.is_empty() {
            let link = &link.name;
            output::note(&format!(
                "warning: link {link} is paused or has a problem, so {name} may be the only copy of some records. \
                 A new copy has only the records that the source has now. To keep these, run `highwater mirror \
                 failover {link} {name}`"
            ));
            return if yes { Ok(()) } else { confirmation::ask(name, "nothing was deleted") };
        }
    }
    Ok(())
}

/// Warns if the source has records behind the promotion, because nothing reports them once the link is deleted.
pub(crate) async fn warn_of_later_records(access: &ClusterAccess, link: &str, topics: &[String]) {
    let request = DescribeMirrorsRequest { name: link.into(), topics: topics.to_vec(), with_partitions: true };
    let link = calls::describe(access, request).await.unwrap_or_default().links.pop().unwrap_or_default();
    for topic in link.topics.iter().filter(|topic| topic.state() == MirrorState::Promoted) {
        let later = topic.partitions.iter().filter_map(|one| Some(one.source_end?.saturating_sub(one.end?).max(0)));
        let later = later.fold(0, i64::saturating_add);
        if later > 0 {
            output::note(&format!(
                "warning: the source was seen with {later} more offsets of topic {}, which are not copied; save them \
                 before you shut it down",
                topic.name
            ));
        }
    }
}

//! Names the records that only the source has, before its link is deleted.

use super::calls;
use crate::cluster_access::ClusterAccess;
use crate::output;
use highwater_proto::admin::{DescribeMirrorsRequest, MirrorState};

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

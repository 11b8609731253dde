//! The topology of the Streams application.
//!
//! ```text
//! the main topic ─→ subtopology 0, with a store and its changelog ─→ repartition topic ─→ subtopology 1
//! ```

use highwater_wire::streams::common::TopicInfo;
use highwater_wire::streams::heartbeat::{Subtopology, Topology};

/// Returns the names of the changelog and of the repartition topic.
pub fn internal_topics(topic: &str) -> [String; 2] {
    [format!("{topic}-changelog"), format!("{topic}-repartition")]
}

/// Without `has_state` the application only reads its topic.
pub(super) fn of(topic: &str, has_state: bool) -> Topology {
    let reader = Subtopology { subtopology_id: "0".into(), source_topics: vec![topic.into()], ..Default::default() };
    if !has_state {
        return Topology { epoch: 0, subtopologies: vec![reader] };
    }
    let [changelog, repartition] =
        internal_topics(topic).map(|name| TopicInfo { name, replication_factor: 3, ..Default::default() });
    let repartition_sink_topics = vec![repartition.name.clone()];
    let first = Subtopology { state_changelog_topics: vec![changelog], repartition_sink_topics, ..reader };
    let second =
        Subtopology { subtopology_id: "1".into(), repartition_source_topics: vec![repartition], ..Default::default() };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

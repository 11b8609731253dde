//! The messages of StreamsGroupTopologyDescriptionUpdate (KIP-1331).

use crate::structs::structs;

structs! {
    StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: String,
        member_id: String,
        topology_epoch: i32,
        topology_description: TopologyDescription,
    }

    StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
    }

    /// The graph of an application's sources, processors and sinks.
    #[derive(Eq)]
    TopologyDescription {
        subtopologies: Vec<SubtopologyNodes>,
        global_stores: Vec<GlobalStore>,
    }

    #[derive(Eq)]
    SubtopologyNodes {
        subtopology_id: String,
        nodes: Vec<Node>,
    }

    #[derive(Eq)]
    Node {
        name: String,
        node_type: i8,
        source_topics: Vec<String>,
        sink_topic: Option<String>,
        stores: Vec<String>,
        successors: Vec<String>,
    }

    #[derive(Eq)]
    GlobalStore {
        source: Node,
        processor: Node,
    }
}

impl Node {
    pub const SOURCE: i8 = 1;
    pub const PROCESSOR: i8 = 2;
    pub const SINK: i8 = 3;
}

impl TopologyDescription {
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        let global = self.global_stores.iter().flat_map(|store| [&store.source, &store.processor]);
        self.subtopologies.iter().flat_map(|subtopology| &subtopology.nodes).chain(global)
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.nodes().flat_map(|node| node.source_topics.iter().chain(&node.sink_topic))
    }

    pub fn texts(&self) -> impl Iterator<Item = &String> {
        let names = self.nodes().flat_map(|node| node.stores.iter().chain(&node.successors).chain([&node.name]));
        self.subtopologies.iter().map(|subtopology| &subtopology.subtopology_id).chain(names).chain(self.topics())
    }
}

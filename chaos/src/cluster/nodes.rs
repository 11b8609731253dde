//! All nodes of the run, and the operations on them.

use super::cgroup::Cgroup;
use super::disk;
use super::layout::{Layout, NodeId};
use super::network::{self, Cuts};
use super::node::{Launch, Node};
use super::threads;
use std::time::Duration;

/// Time for a clean stop. It is longer than a node itself allows for one.
const STOP_WITHIN: Duration = Duration::from_secs(40);
/// Lines of a node's log that are shown when the node has ended by itself.
const LAST_LINES: usize = 15;

pub struct Nodes {
    pub layout: Layout,
    launch: Launch,
    nodes: Vec<Node>,
    /// Whether links may be cut now. Healing needs iptables only then.
    has_cuts: bool,
}

impl Nodes {
    /// Starts all nodes. Must be called on the main thread, see [`Node::start`].
    pub fn start(
        layout: Layout,
        launch: Launch,
        small_disks: &[NodeId],
        small_disk_bytes: u64,
    ) -> anyhow::Result<Nodes> {
        for id in layout.ids() {
            if small_disks.contains(&id) {
                disk::make_small(&layout, id, small_disk_bytes)?;
            }
            if let Some(bytes) = launch.memory_bytes {
                Cgroup::of(&layout, id)?.limit(bytes)?;
            }
            layout.write_config(id, &launch.configs)?;
        }
        let mut nodes = Nodes { nodes: layout.ids().map(Node::new).collect(), layout, launch, has_cuts: false };
        for id in nodes.layout.ids() {
            nodes.start_node(id)?;
        }
        Ok(nodes)
    }

    /// Describes what the threads of all nodes are doing, and how busy the machine is.
    pub fn threads(&self) -> String {
        let of = |node: &Node| format!("node {}\n{}", node.id, node.pid().map(threads::of_process).unwrap_or_default());
        let states: Vec<String> = self.nodes.iter().map(of).collect();
        format!("{}\n{}\n", states.join("\n"), threads::of_machine())
    }

    pub fn pid(&self, id: NodeId) -> Option<u32> {
        self.nodes[usize::from(id) - 1].pid()
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[usize::from(id) - 1]
    }

    pub fn start_node(&mut self, id: NodeId) -> anyhow::Result<()> {
        let Nodes { layout, launch, nodes, .. } = self;
        let node = &mut nodes[usize::from(id) - 1];
        if node.is_started() { Ok(()) } else { node.start(layout, launch) }
    }

    pub fn kill(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.node(id).kill()
    }

    pub fn pause(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.node(id).pause()
    }

    pub fn resume(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.node(id).resume()
    }

    pub fn ask_to_stop(&mut self, id: NodeId) -> anyhow::Result<()> {
        self.node(id).ask_to_stop()
    }

    /// Waits for the end after [`Nodes::ask_to_stop`]. Returns whether the node stopped cleanly.
    pub fn stopped(&mut self, id: NodeId) -> anyhow::Result<bool> {
        self.node(id).stopped(STOP_WITHIN)
    }

    /// Whether the node ended by itself in time, and with an error.
    pub fn failed_within(&mut self, id: NodeId, deadline: Duration) -> anyhow::Result<bool> {
        Ok(self.node(id).ended_within(deadline)? == Some(false))
    }

    pub fn cut(&mut self, cuts: &Cuts) -> anyhow::Result<()> {
        if self.has_cuts || !cuts.is_empty() {
            self.has_cuts = true;
            network::apply(&self.layout, cuts)?;
            self.has_cuts = !cuts.is_empty();
        }
        Ok(())
    }

    /// Undoes every fault: restores links, frees disks, and resumes or starts nodes.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        self.cut(&Cuts::new())?;
        for id in self.layout.ids() {
            disk::free(&self.layout, id)?;
            if self.node(id).is_paused() {
                self.resume(id)?;
            }
            self.start_node(id)?;
        }
        Ok(())
    }

    /// Returns nodes that ended without being asked to, each with its exit status and the last lines of its log.
    pub fn ended(&mut self) -> Vec<(NodeId, String)> {
        let mut found = Vec::new();
        for node in &mut self.nodes {
            if let Some(status) = node.ended() {
                let text = std::fs::read_to_string(self.layout.log(node.id)).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n    ");
                found.push((
                    node.id,
                    format!("{} ended by itself ({status}); its log:\n    {last}", self.layout.file_name(node.id)),
                ));
            }
        }
        found
    }

    /// Stops all nodes. Returns those that did not stop cleanly.
    pub fn stop_all(&mut self) -> anyhow::Result<Vec<NodeId>> {
        for id in self.layout.ids() {
            self.ask_to_stop(id)?;
        }
        let mut unclean = Vec::new();
        for id in self.layout.ids() {
            if !self.stopped(id)? {
                unclean.push(id);
            }
        }
        Ok(unclean)
    }
}

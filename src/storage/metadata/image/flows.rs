//! Tells to which topics the brokers copy a topic's records: a schedule's target, and dead-letter topics with copies.
//! The readers of those topics need the records' schemas.
//!
//! The records outlive a schedule and a group's members. So `apply` notes a flow before each change that may end it.

use super::root::Image;
use crate::command::ConfigResource;
use crate::group_change::GroupMember;
use crate::levels::Feature;
use highwater_config::share::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use highwater_proto::metadata::Flow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most flows that the image remembers. The oldest gives way.
const FLOWS_MAX: usize = 4_096;

/// Each source and target, with the end of the schema ids that their records may have.
pub struct FlowGraph<'a>(BTreeMap<(&'a str, &'a str), i64>);

impl FlowGraph<'_> {
    /// Returns the topics that may hold records of the `sources` with this schema, also by way of other topics.
    pub fn topics_fed_by<'a>(&'a self, sources: Vec<&'a str>, schema_id: i32) -> BTreeSet<&'a str> {
        let flows: &BTreeMap<(&'a str, &'a str), i64> = &self.0;
        let (mut found, mut waiting) = (BTreeSet::new(), sources);
        while let Some(next) = waiting.pop() {
            let from_next = flows.range((next, "")..).take_while(|((from, _), _)| *from == next);
            let targets = from_next.filter(|(_, end)| i64::from(schema_id) < **end).map(|((_, to), _)| *to);
            waiting.extend(targets.filter(|target| found.insert(*target)));
        }
        found
    }
}

impl Image {
    /// Reads all configs, so call it only once for a request.
    pub fn flow_graph(&self) -> FlowGraph<'_> {
        let past = self.flows.flows.iter().map(|it| ((&*it.source, &*it.target), i64::from(it.schema_id_end)));
        let present = self.configs.overrides.keys().flat_map(|resource| self.flows_of(resource));
        let mut flows = BTreeMap::from_iter(past);
        flows.extend(present.map(|pair| (pair, i64::MAX)));
        FlowGraph(flows)
    }

    /// Returns the sources and targets of a schedule topic, or of a share group's present members.
    fn flows_of<'a>(&'a self, resource: &'a ConfigResource) -> BTreeSet<(&'a str, &'a str)> {
        let own = self.configs.own(resource);
        match resource {
            ConfigResource::Topic(name) => {
                // A schedule delivers nothing to another schedule that has taken the name of its target.
                let target = self.schedule_target(name).filter(|to| self.schedule_target(to).is_none());
                BTreeSet::from_iter(target.map(|to| (name.as_str(), to)))
            }
            ConfigResource::Group(name) if DEAD_LETTER_COPY.stored_or_default(own) => {
                let target = own(DEAD_LETTER_TOPIC.name()).filter(|topic| self.configs.accepts_dead_letters(topic));
                let members = self.groups.groups.get(name).into_iter().flat_map(|group| group.members.values());
                let sources = members.filter_map(|member| match &**member {
                    GroupMember::Share(member) => Some(&member.subscribed_topics),
                    _ => None,
                });
                sources.flatten().filter_map(|source| Some((source.as_str(), target?))).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    pub(super) fn remember_flows(&mut self, resource: &ConfigResource) {
        if self.schemas.subjects.is_empty() || !self.allows(Feature::Flows) {
            return;
        }
        let pairs = self.flows_of(resource);
        if pairs.is_empty() {
            return;
        }
        let schema_id_end = self.schemas.id_above_all();
        let exists = |topic: &str| self.topic_ids.contains_key(topic);
        let has_existed = |topic: &str| exists(topic) || self.flows.flows.iter().any(|flow| flow.source == topic);
        let existing = (pairs.into_iter())
            .filter(|(source, target)| exists(target) && has_existed(source))
            .map(|(source, target)| Flow { source: source.into(), target: target.into(), schema_id_end });
        let new = Vec::from_iter(existing.filter(|flow| !self.flows.flows.contains(flow)));
        if !new.is_empty() {
            let flows = &mut Arc::make_mut(&mut self.flows).flows;
            flows.retain(|old| !new.iter().any(|flow| flow.source == old.source && flow.target == old.target));
            flows.extend(new);
            flows.drain(..flows.len().saturating_sub(FLOWS_MAX));
        }
    }

    pub(super) fn forget_flows_into(&mut self, deleted: &str) {
        if self.flows.flows.iter().any(|flow| flow.target == deleted) {
            Arc::make_mut(&mut self.flows).flows.retain(|flow| flow.target != deleted);
        }
    }
}

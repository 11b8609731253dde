//! Plans the creation, growth, replicas and deletion of topics. `values` has the configs of those that exist.

use super::planner::Planner;
use crate::declaration::{Owner, Topic};
use crate::state::StoredTopic;
use crate::step::{Action, Phase, Step, Verb};
use highwater_admin_api::members;
use highwater_config::schedule::target_in;
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::*;
use highwater_text::words::counted;

pub(super) fn plan(planner: &mut Planner<'_>) {
    let (declared, state, mut created) = (planner.declared, planner.state, Vec::new());
    for (name, topic) in &declared.topics {
        match state.topics.get(name) {
            Some(stored) => {
                planner.kept.insert(stored.id);
                planner
                    .plan
                    .steps
                    .extend(partitions(name, topic, stored).into_iter().chain(replicas(name, topic, stored)));
            }
            None => created.push(creation(planner, name, topic)),
        }
    }
    // A schedule follows its target, so that one call has both.
    created.sort_by(|(one, _), (other, _)| one.cmp(other));
    planner.plan.steps.extend(created.into_iter().map(|(_, step)| step));

    let is_named = |name: &str| declared.topics.contains_key(name) || declared.unmanaged_topics.contains(name);
    for (name, stored) in state.topics.iter().filter(|(name, _)| !is_named(name)) {
        let object = Owner::Topic(name.clone());
        if planner.prunes(stored.id, || object.to_string()) {
            let kind = Kind::PruneTopic(DeleteTopicRequest { name: name.clone() });
            let step = Step::new(Phase::DeleteTopics, Verb::Delete, &object, None, Some(kind));
            planner.plan.steps.push(Step { pruned: vec![stored.id], ..step });
        }
        // The configs of a topic that waits for `--prune` stay members with it.
        if planner.kept.contains(&stored.id) {
            let names = state.settings.get(&object).into_iter().flat_map(|values| values.keys());
            let own = names.map(|name| members::of_topic_config(stored.id, name)).filter(|it| planner.is_member(*it));
            planner.kept.extend(Vec::from_iter(own));
        }
    }
}

/// Also returns the key by which new topics are sorted.
fn creation(planner: &Planner<'_>, name: &str, topic: &Topic) -> ((String, bool), Step) {
    let object = Owner::Topic(name.into());
    let values = &planner.declared.settings[&object].values;
    let target = target_in(|config| values.get(config).map(|(_, value)| value));
    let of_target = target.and_then(|target| {
        let wanted = planner.declared.topics.get(target).and_then(|target| target.partitions);
        wanted.or(planner.state.topics.get(target).map(|stored| stored.partitions))
    });
    let request = CreateTopicRequest {
        name: name.into(),
        partitions: topic.partitions.or(of_target),
        replication_factor: topic.replication_factor,
        configs: values.iter().map(|(name, (_, value))| (name.clone(), value.clone())).collect(),
        validate_only: false,
    };
    let counts = [(request.partitions, "partition"), (request.replication_factor, "replica")];
    let counts = counts.into_iter().filter_map(|(count, noun)| Some(counted(count?.unsigned_abs().into(), noun)));
    let details = counts.chain(values.iter().map(|(name, (_, value))| format!("{name}={value}"))).collect();
    let step =
        Step::new(Phase::CreateTopics, Verb::Create, object, Some(&topic.place), Some(Kind::CreateTopic(request)));
    ((target.unwrap_or(name).into(), target.is_some()), Step { details, ..step })
}

fn partitions(name: &str, topic: &Topic, stored: &StoredTopic) -> Option<Step> {
    let (count, present) = (topic.partitions.filter(|count| *count != stored.partitions)?, stored.partitions);
    let request = CreatePartitionsRequest { topic: name.into(), count, validate_only: false };
    let kind = (count > present).then_some(Kind::GrowTopic(request));
    let refusal =
        (count < present).then(|| format!("partitions cannot be removed; declare {present}, or use a new topic"));
    let step = Step::new(Phase::GrowTopics, Verb::Change, Owner::Topic(name.into()), Some(&topic.place), kind);
    Some(Step { details: vec![format!("partitions {present} → {count}")], refusal, ..step })
}

fn replicas(name: &str, topic: &Topic, stored: &StoredTopic) -> Option<Step> {
    let factor = topic.replication_factor.filter(|factor| Some(*factor) != stored.replication_factor)?;
    let request =
        MoveTopicRequest { topic: name.into(), replication_factor: Some(factor.unsigned_abs()), ..Default::default() };
    let present = stored.replication_factor.map_or("mixed".into(), |present| present.to_string());
    Some(Step {
        action: Some(Action::Move(request)),
        details: vec![format!("replicas {present} → {factor}")],
        ..Step::new(Phase::MoveTopics, Verb::Change, Owner::Topic(name.into()), Some(&topic.place), None)
    })
}

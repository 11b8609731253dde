//! Puts the plan together.

use super::planner::{PlanOptions, Planner};
use super::{access, subjects, topics, values};
use crate::declaration::{Declaration, Owner};
use crate::state::ClusterState;
use crate::step::{Phase, Plan, Step};
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::principal::Principal;
use highwater_text::words::{listed, named};

pub(crate) fn make(declared: &Declaration, state: &ClusterState, options: PlanOptions<'_>) -> Plan {
    let (plan, kept, leftovers, shared, contested) = Default::default();
    let mut planner = Planner { declared, state, options, plan, kept, leftovers, shared, contested };
    topics::plan(&mut planner);
    values::plan(&mut planner);
    access::plan_acls(&mut planner);
    access::plan_users(&mut planner);
    subjects::plan(&mut planner);

    let Planner { mut plan, kept, leftovers, shared, contested, .. } = planner;
    plan.steps.sort_by_key(|step| step.phase);
    if let Some(name) = options.set {
        let none = Default::default();
        let stored = &state.sets.get(name).unwrap_or(&none).members;
        (plan.claimed, plan.released) = (&kept - stored, stored - &kept);
    }
    let has = |phase| plan.steps.iter().any(|step| step.phase == phase);
    let joining = Vec::from_iter(state.topics.iter().filter(|(_, it)| plan.claimed.contains(&it.id)).map(|it| it.0));
    let growing = plan.steps.iter().filter(|step| step.phase == Phase::GrowTopics).filter_map(Step::topic);
    let growing = Vec::from_iter(growing);
    let declares_claim =
        declared.settings.get(&Owner::Cluster).is_some_and(|it| it.values.contains_key(GROUPS_CLAIM.name()));
    let adds_group =
        declared.acls.keys().any(|acl| acl.entry.principal.kind == Principal::GROUP && !state.acls.contains(acl));
    let notes = [
        (!joining.is_empty())
            .then(|| format!("new in the set, so a later --prune can delete them: {}", named("topic", &joining))),
        (!growing.is_empty()).then(|| {
            format!(
                "with more partitions, new records of {} may go to another partition than older ones with their key",
                named("topic", &growing)
            )
        }),
        (!leftovers.is_empty()).then(|| format!("no longer declared, and kept without --prune: {}", listed(leftovers))),
        (!shared.is_empty()).then(|| format!("no longer declared, and left to another set: {}", listed(shared))),
        (!contested.is_empty()).then(|| format!("another set may change these back: {}", listed(contested))),
        (!state.enforces_acls && (has(Phase::AddDenials) || has(Phase::AddPermissions)))
            .then(|| "ACLs are stored, but not enforced yet: set authorizer.class.name=standard on every node".into()),
        (adds_group && !declares_claim && !state.stores_groups_claim())
            .then(|| format!("ACLs for groups have no effect unless the nodes' files set {GROUPS_CLAIM}")),
        (state.awaits_restore && has(Phase::CreateTopics)).then(|| {
            "the bucket holds another cluster, and `highwater cluster restore` refuses topics that exist here".into()
        }),
        state.hides_objects.then(|| "the ACLs hide some objects from you, so the plan leaves those as they are".into()),
        state.note_on_schedules(|name| declared.topics.contains_key(name) && !growing.contains(&name)),
    ];
    plan.notes.extend(notes.into_iter().flatten());
    let defaults = declared.settings.get(&Owner::Cluster).into_iter().flat_map(|settings| settings.values.keys());
    plan.notes.extend(defaults.filter_map(|name| state.overridden_configs.get(name)).cloned());
    plan
}

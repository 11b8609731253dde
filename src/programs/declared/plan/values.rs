//! Plans the changes of configs, quotas and settings of schemas. Each value is a member of its own, so a value that
//! somebody has set by hand stays.

use super::planner::Planner;
use crate::declaration::{Owner, quota_entity};
use crate::error::Place;
use crate::step::{Phase, Step, Verb};
use highwater_admin_api::members::MODE;
use highwater_config::definition::Change;
use highwater_config::dynamic::change_of;
use highwater_config::topic::{PROTECTED, is_retention_config};
use highwater_proto::admin::declared_change::Kind;
use highwater_proto::admin::*;
use std::collections::BTreeSet;

/// A value that differs. `new` is `None` if the value is pruned.
#[derive(Clone, Copy)]
struct Difference<'a> {
    name: &'a str,
    old: Option<&'a str>,
    new: Option<&'a str>,
    place: Option<&'a Place>,
}

pub(super) fn plan(planner: &mut Planner<'_>) {
    let (declared, state, mut is_default_retention_changed) = (planner.declared, planner.state, false);
    // The cluster is the first owner.
    for owner in BTreeSet::from_iter(declared.settings.keys().chain(state.settings.keys())) {
        if let Owner::Topic(name) = owner {
            let is_left = |id| !declared.topics.contains_key(name) && planner.kept.contains(id);
            if declared.unmanaged_topics.contains(name) || state.topics.get(name).is_none_or(|it| is_left(&it.id)) {
                continue;
            }
        }
        let all = differences(planner, owner);
        let retention = || all.iter().filter(|one| is_retention_config(one.name));
        match owner {
            _ if all.is_empty() => {}
            Owner::Cluster => {
                is_default_retention_changed = retention().next().is_some();
                let (of_logins, others): (Vec<_>, Vec<_>) =
                    all.iter().copied().partition(|one| change_of(one.name) == Change::ByAdministrator);
                for (phase, some) in [(Phase::LoginConfigs, of_logins), (Phase::ClusterConfigs, others)] {
                    if !some.is_empty() {
                        push(planner, phase, owner, &some, configs(owner, &some));
                    }
                }
            }
            Owner::Topic(name) => {
                let races = is_default_retention_changed && retention().next().is_some();
                let is_first = races && retention().all(|one| one.new.is_some());
                let phase = if is_first { Phase::TopicConfigsFirst } else { Phase::Configs };
                let step = push(planner, phase, owner, &all, configs(owner, &all));
                // The cluster judges each change alone, and so misses the losses of both together.
                if races && retention().any(|one| one.new.is_none() || one.name == "cleanup.policy") {
                    step.losses.push(format!("topic {name} may inherit a retention that this plan changes too"));
                }
                if all.iter().any(|one| one.name == PROTECTED.name() && one.old == Some("true") && one.new.is_none()) {
                    step.losses.push(format!("topic {name} will no longer be protected"));
                }
            }
            Owner::Group(_) => drop(push(planner, Phase::Configs, owner, &all, configs(owner, &all))),
            Owner::Quota(entity) => {
                let set = all.iter().filter_map(|one| Some((one.name.to_string(), one.new?.parse().ok()?))).collect();
                let request =
                    AlterQuotasRequest { entity: Some(quota_entity(entity)), set, remove: pruned_names(&all) };
                push(planner, Phase::Quotas, owner, &all, Kind::AlterQuotas(request));
            }
            Owner::Scope(scope) => {
                let locks =
                    |one: &Difference<'_>| one.name == MODE && one.new.is_some_and(|new| new != "\"READWRITE\"");
                let (late, early): (Vec<_>, Vec<_>) = all.iter().copied().partition(locks);
                for (phase, some) in [(Phase::SchemaSettings, early), (Phase::SchemaLocks, late)] {
                    if !some.is_empty() {
                        push(planner, phase, owner, &some, schema_settings(scope, &some));
                    }
                }
            }
        }
    }
}

fn differences<'a>(planner: &mut Planner<'a>, owner: &Owner) -> Vec<Difference<'a>> {
    let (state, mut all) = (planner.state, Vec::new());
    let (wanted, stored) = (planner.declared.settings.get(owner).map(|it| &it.values), state.settings.get(owner));
    for (name, (place, new)) in wanted.into_iter().flatten() {
        planner.kept.extend(state.member_of(owner, name));
        let old = stored.and_then(|stored| stored.get(name));
        if old != Some(new) {
            all.push(Difference { name, old: old.map(String::as_str), new: Some(new), place: Some(place) });
        }
    }
    for (name, old) in stored.into_iter().flatten().filter(|(name, _)| wanted.is_none_or(|it| !it.contains_key(*name)))
    {
        if state.member_of(owner, name).is_some_and(|it| planner.prunes(it, || format!("{name} of {owner}"))) {
            all.push(Difference { name, old: Some(old), new: None, place: None });
        }
    }
    all
}

fn push<'a>(
    planner: &'a mut Planner<'_>,
    phase: Phase,
    owner: &Owner,
    all: &[Difference<'_>],
    kind: Kind,
) -> &'a mut Step {
    let mut step = Step::new(phase, Verb::Change, owner, all.iter().find_map(|one| one.place), Some(kind));
    for Difference { name, old, new, .. } in all {
        let shown = |value: &Option<&str>| match value {
            None => "(not set)".to_string(),
            Some("") => "(empty)".to_string(),
            Some(value) => format!("{:.200}", value.trim_matches('"')),
        };
        step.details.push(format!("{name} {} → {}", shown(old), shown(new)));
        let member = planner.state.member_of(owner, name);
        step.pruned.extend(member.filter(|_| new.is_none()));
        if let Some(other) = member.and_then(|member| planner.other_set(member)).filter(|_| old.is_some()) {
            planner.contested.push(format!("{name} of {owner} (set {other})"));
        }
    }
    planner.plan.steps.push(step);
    planner.plan.steps.last_mut().expect("it was just added")
}

fn pruned_names(all: &[Difference<'_>]) -> Vec<String> {
    all.iter().filter(|one| one.new.is_none()).map(|one| one.name.to_string()).collect()
}

fn configs(owner: &Owner, all: &[Difference<'_>]) -> Kind {
    let set = all.iter().filter_map(|one| Some((one.name.to_string(), one.new?.to_string()))).collect();
    let request = AlterConfigsRequest { set, unset: pruned_names(all), ..AlterConfigsRequest::default() };
    Kind::AlterConfigs(match owner {
        Owner::Topic(name) => AlterConfigsRequest { topic: Some(name.clone()), ..request },
        Owner::Group(name) => AlterConfigsRequest { group: Some(name.clone()), ..request },
        _ => request,
    })
}

fn schema_settings(scope: &str, all: &[Difference<'_>]) -> Kind {
    let mode = all.iter().find(|one| one.name == MODE).map(|one| one.new.unwrap_or_default().trim_matches('"').into());
    let fields = all.iter().filter(|one| one.name != MODE);
    let fields = Vec::from_iter(fields.map(|one| format!("\"{}\":{}", one.name, one.new.unwrap_or("null"))));
    let config = if fields.is_empty() { String::new() } else { format!("{{{}}}", fields.join(",")) };
    Kind::AlterSchemaSettings(AlterSchemaSettingsRequest { scope: scope.into(), config, mode, force: true })
}

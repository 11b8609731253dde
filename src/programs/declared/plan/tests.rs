//! Plans against states that the tests write as files.

use super::planner::PlanOptions;
use super::whole::make;
use crate::declaration::Owner;
use crate::read::tests::declared;
use crate::state::{ClusterState, StoredSet, StoredTopic};
use crate::step::Plan;
use highwater_admin_api::members;
use highwater_metadata::sets::Member;
use highwater_proto::admin::ScramKeys;

const PRUNE: PlanOptions<'_> = PlanOptions { set: Some("mine"), prunes: true, only_compares: false };
const KEEP: PlanOptions<'_> = PlanOptions { prunes: false, ..PRUNE };

/// Returns a cluster with the objects of a file, which no set has declared.
fn cluster(text: &str) -> ClusterState {
    let (declared, mut state) = (declared(text), ClusterState { enforces_acls: true, ..ClusterState::default() });
    for (id, (name, topic)) in (1..).zip(declared.topics) {
        let (id, partitions) = (Member::from_u128(id), topic.partitions.unwrap_or(1));
        state.topics.insert(name, StoredTopic { id, partitions, replication_factor: Some(3), is_mirror: false });
    }
    for (owner, settings) in declared.settings {
        state.settings.insert(owner, settings.values.into_iter().map(|(name, (_, value))| (name, value)).collect());
    }
    state.acls.extend(declared.acls.into_keys());
    state.users.extend(declared.users.into_keys().map(|name| (name, vec![ScramKeys::default()])));
    declared.versions.into_iter().for_each(|(_, it)| state.subjects.entry(it.subject.clone()).or_default().push(it));
    state
}

/// Lets a set declare the objects of a file.
fn claim(state: &mut ClusterState, set: &str, text: &str) {
    let members = make(&declared(text), state, PlanOptions { set: Some(set), ..KEEP }).claimed;
    state.sets.insert(set.into(), StoredSet { run: 2, members });
}

fn owned(text: &str) -> ClusterState {
    let mut state = cluster(text);
    claim(&mut state, "mine", text);
    state
}

/// A step that needs consent ends in `!`, and a refused one in `?`.
fn lines(plan: &Plan) -> Vec<String> {
    let lines = plan.steps.iter().map(|step| {
        let mark = if step.refusal.is_some() { "?" } else { &"!"[..step.losses.len().min(1)] };
        format!("{} {} {}", step.verb.word(), step.object, step.details.join(", ")).trim_end().to_string() + mark
    });
    lines.collect()
}

fn plan(text: &str, state: &ClusterState, options: PlanOptions<'_>) -> Vec<String> {
    lines(&make(&declared(text), state, options))
}

#[test]
fn notes_name_the_topics_that_join_a_set_or_grow() {
    let (mut state, text) =
        (cluster("topics: [{name: a}, {name: b}]"), "topics: [{name: a, partitions: 2}, {name: b}]");
    claim(&mut state, "mine", "topics: [{name: a}]");
    let notes = make(&declared(text), &state, KEEP).notes;
    assert!(
        matches!(&notes[..], [joins, grows] if joins.ends_with(": topic b") && grows.contains("topic a")),
        "{notes:?}"
    );
}

const ALL: &str = "
topics: [{name: a, partitions: 2, configs: {retention.ms: 5}}]
cluster: {configs: {max.connections: 9}}
groups: [{name: g, configs: {share.auto.offset.reset: earliest}}]
quotas: [{user: bob, producer_byte_rate: 7}]
users: [{name: bob}]
acls: [bob may read topic a]";

#[test]
fn a_cluster_that_matches_needs_no_step_and_no_change_of_its_set() {
    let again = make(&declared(ALL), &owned(ALL), PRUNE);
    assert!(again.steps.is_empty() && again.claimed.is_empty() && again.released.is_empty() && again.notes.is_empty());
}

#[test]
fn nothing_is_deleted_without_prune_and_the_set_still_remembers_it() {
    let kept = make(&declared("{}"), &owned(ALL), KEEP);
    assert!(kept.steps.is_empty() && kept.released.is_empty() && kept.notes[0].contains("topic a"));
    let steps = [
        "change the quota of user bob producer_byte_rate 7 → (not set)",
        "change the cluster max.connections 9 → (not set)",
        "change group g share.auto.offset.reset earliest → (not set)",
        "delete ACL \"bob may read topic a\"!",
        "delete user bob!",
        "delete topic a",
    ];
    assert_eq!(plan("{}", &owned(ALL), PRUNE), steps);
}

#[test]
fn objects_and_configs_that_were_made_by_hand_stay() {
    assert_eq!(plan("{}", &cluster(ALL), PRUNE), [""; 0]);
    let mut state = cluster("topics: [{name: a, configs: {retention.ms: 5, segment.ms: 900000}}, {name: b}]");
    claim(&mut state, "mine", "topics: [{name: a, configs: {retention.ms: 5}}]");
    assert_eq!(plan("topics: [{name: a}]", &state, PRUNE), ["change topic a retention.ms 5 → (not set)"]);
}

#[test]
fn a_recreated_topic_is_no_member() {
    let mut state = owned("topics: [{name: a, configs: {retention.ms: 5}}]");
    state.topics.get_mut("a").unwrap().id = Member::max();
    let after = make(&declared("{}"), &state, PRUNE);
    assert!(after.steps.is_empty() && after.released == state.sets["mine"].members);
}

#[test]
fn a_set_leaves_an_object_to_another_that_declares_it() {
    let mut state = owned(ALL);
    claim(&mut state, "theirs", ALL);
    let after = make(&declared("{}"), &state, PRUNE);
    assert!(after.steps.is_empty() && after.released == state.sets["mine"].members, "{:?}", lines(&after));
    let changed = make(&declared("cluster: {configs: {max.connections: 8}}"), &state, KEEP);
    assert!(changed.notes[0].ends_with("back: max.connections of the cluster (set theirs)"));
}

#[test]
fn a_topic_that_strimzi_does_not_manage_leaves_its_set() {
    let text = "{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, spec: {}, \
        metadata: {name: a, annotations: {strimzi.io/managed: 'false'}}}";
    let after = make(&declared(text), &owned("topics: [{name: a, configs: {retention.ms: 5}}]"), PRUNE);
    assert_eq!((after.steps.len(), after.released.len()), (0, 2));
}

#[test]
fn partitions_only_grow_and_numbers_that_are_left_out_stay() {
    let change = |fields| plan(&format!("topics: [{{name: a, {fields}}}]"), &cluster(ALL), KEEP);
    assert_eq!(change(""), [""; 0]);
    assert_eq!(change("partitions: 1"), ["change topic a partitions 2 → 1?"]);
    let both = change("partitions: 3, replicationFactor: 2");
    assert_eq!(both, ["change topic a partitions 2 → 3", "change topic a replicas 3 → 2"]);
}

#[test]
fn denials_come_first_and_go_last_and_an_opened_resource_needs_consent() {
    let mut state = owned("acls: [a may not read topic t, a may read topic t, a may read topic u]");
    let text = "acls: [b may read topic t, b may not write topic t]";
    let mut steps = [
        "create ACL \"b may not write topic t\"",
        "create ACL \"b may read topic t\"",
        "delete ACL \"a may read topic t\"",
        "delete ACL \"a may read topic u\"",
        "delete ACL \"a may not read topic t\"!",
    ];
    assert_eq!(plan(text, &state, PRUNE), steps);
    (state.allows_without_acl, steps[3]) = (true, "delete ACL \"a may read topic u\"!");
    assert_eq!(plan(text, &state, PRUNE), steps);
}

#[test]
fn no_topic_falls_between_its_own_retention_and_that_of_the_cluster() {
    let state = owned("topics: [{name: a, configs: {retention.ms: 900, highwater.protected: true}}, {name: b}]");
    let text = "topics: [{name: a}, {name: b, configs: {retention.ms: -1}}]\ncluster: {configs: {log.retention.ms: 5}}";
    let made = make(&declared(text), &state, PRUNE);
    assert_eq!(
        Vec::from_iter(made.steps.iter().map(|step| step.object.as_str())),
        ["topic b", "the cluster", "topic a"]
    );
    assert_eq!(made.steps[2].losses.len(), 2, "it inherits the new retention, and loses its protection");
}

#[test]
fn a_password_is_compared_only_for_admins_and_a_user_needs_one_to_be_created() {
    let (text, mut state) = ("users: [{name: alice}, {name: bob}]", cluster("users: [{name: alice}]"));
    let made = make(&declared(text), &state, KEEP);
    assert_eq!((made.steps.len(), &made.missing_users[..]), (1, &["bob".to_string()][..]));
    state.users.insert("alice".into(), Vec::new());
    assert_eq!(plan(text, &state, KEEP), ["change user alice?"]);
    let compared = make(&declared(text), &state, PlanOptions { only_compares: true, ..KEEP });
    assert!(compared.steps.is_empty() && compared.notes[0].contains("not compared"));
}

#[test]
fn a_subject_is_pruned_before_those_to_which_it_refers() {
    let state = owned(
        "schemas:
- {subject: a, format: json, text: '{}'}
- {subject: b, format: json, text: '{}', references: [{name: a, subject: a}]}
- {subject: c, format: json, text: '{}'}",
    );
    assert_eq!(plan("schemas: [{subject: c}]", &state, PRUNE), ["delete subject b!", "delete subject a!"]);
}

/// Clusters store these hashes. After a change of one, a set would forget its objects.
#[test]
fn the_hashes_of_members_never_change() {
    let state = cluster(ALL);
    let values =
        state.settings.iter().flat_map(|(owner, all)| all.keys().map(move |name| (owner.clone(), name.as_str())));
    let values = values.chain([(Owner::Scope("s".into()), "mode")]);
    let values = values.filter_map(|(owner, name)| state.member_of(&owner, name));
    let others = state.acls.iter().map(members::of_acl).chain([members::of_user("bob"), members::of_subject("s")]);
    let beginnings = Vec::from_iter(values.chain(others).map(|member| member.to_string()[..8].to_string()));
    assert_eq!(beginnings.join(" "), "a515b93c 2a1a6e73 d88b3379 69477d99 c949a6dc 3b4a078a 9c98ed86 7613dd17");
}

#[test]
fn a_new_claim_follows_the_denials_and_the_pruned_permissions_and_precedes_the_new_ones() {
    let mut state = owned("acls: [Group:old may read topic a, Group:b may not read topic a]");
    let text = "
cluster: {configs: {highwater.oidc.groups.claim: /groups, max.connections: 9}}
acls: [Group:new may act as admin, Group:c may not read topic b]";
    let expected = [
        "create ACL \"Group:c may not read topic b\"",
        "delete ACL \"Group:old may read topic a\"",
        "change the cluster highwater.oidc.groups.claim (not set) → /groups",
        "create ACL \"Group:new may act as admin\"",
        "change the cluster max.connections (not set) → 9",
        "delete ACL \"Group:b may not read topic a\"!",
    ];
    assert_eq!(plan(text, &state, PRUNE), expected);
    state.allows_without_acl = true;
    assert!(plan(text, &state, PRUNE)[4].contains("Group:old"), "the topic would have no ACL meanwhile");
}

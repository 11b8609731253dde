use super::authorizer::Authorizer;
use super::filter::{AclFilter, PatternFilter};
use super::permissions::Decision;
use super::resource::ROLE_NAMES;
use super::resource::Resource::{Group, Topic};
use super::settings::AclSettings;
use super::testing::{access, acl, login, permissions};
use super::validation::{InvalidAcl, validate};
use highwater_metadata::access::acl::Operation::*;
use highwater_metadata::access::acl::Permission::{Allow, Deny};
use highwater_metadata::access::acl::{Acl, PatternType, ResourceType};
use highwater_metadata::access::principal::Principal;
use proptest::prelude::*;
use proptest::sample::select;

fn from_host(host: &str, mut acl: Acl) -> Acl {
    acl.entry.host = host.into();
    acl
}

#[test]
fn grants_imply_describing_and_denials_imply_nothing() {
    for (granted, implied) in
        [(Read, Describe), (Write, Describe), (Delete, Describe), (Alter, Describe), (AlterConfigs, DescribeConfigs)]
    {
        let alice = permissions(&[acl(Allow, "alice", granted, "t"), acl(Deny, "*", granted, "*")], "alice");
        assert!(alice.allows(implied, Topic("t")) && !alice.allows(granted, Topic("t")), "{granted:?}");
        assert!(!alice.allows(implied, Group("t")));
    }
    assert!(!permissions(&[acl(Allow, "alice", Create, "t")], "alice").allows(Describe, Topic("t")));
}

#[test]
fn the_default_opens_only_resources_without_acls_and_an_old_image_reopens_nothing() {
    let authorizer =
        Authorizer::new(AclSettings { super_users: [Principal::user("root")].into(), allows_without_acl: true });
    let of = |acls: &[Acl], user| authorizer.permissions(&access(acls), &login(user, &[]), [127, 0, 0, 1].into());
    assert!(of(&[], "alice").unwrap().allows(Write, Topic("team")));
    let acls = [acl(Deny, "root", Read, "t*")];
    let alice = of(&acls, "alice").unwrap();
    assert!(!alice.allows(Write, Topic("team")) && alice.allows(Write, Topic("other")) && alice.writes_some_topic());
    assert!(!of(&[], "alice").unwrap().allows(Write, Topic("team")));
    assert_eq!(of(&acls, "root"), None);
}

#[test]
fn every_accepted_spelling_of_a_host_matches_its_client() {
    for (host, client, matches) in [
        ("192.0.2.1", "192.0.2.1", true),
        ("192.0.2.1", "::ffff:192.0.2.1", true),
        ("::ffff:192.0.2.1", "192.0.2.1", true),
        ("2001:db8::a", "2001:db8::a", true),
        ("2001:db8:0:0:0:0:0:a", "2001:db8::a", true),
        ("192.0.2.1", "192.0.2.10", false),
        ("::1", "127.0.0.1", false),
    ] {
        let acl = from_host(host, acl(Allow, "alice", Read, "t"));
        assert_eq!(validate(&acl), Ok(()));
        let authorizer = Authorizer::new(AclSettings::default());
        let alice = authorizer.permissions(&access(&[acl]), &login("alice", &[]), client.parse().unwrap());
        assert_eq!(alice.unwrap().allows(Read, Topic("t")), matches, "{host} and {client}");
    }
}

#[test]
fn acls_that_would_match_nothing_are_refused() {
    let denial = |topic| acl(Deny, "alice", Read, topic);
    let mut cluster = denial("mine");
    cluster.pattern.resource_type = ResourceType::Cluster;
    for (acl, reason) in [
        (denial(""), InvalidAcl::EmptyName),
        (denial("**"), InvalidAcl::WildcardPrefix),
        (cluster, InvalidAcl::ClusterName),
        (acl(Deny, "", Read, "t"), InvalidAcl::Principal),
        (from_host("localhost", denial("t")), InvalidAcl::Host),
        (from_host("192.0.2.0/24", denial("t")), InvalidAcl::Host),
        (from_host("2001:0DB8::1", denial("t")), InvalidAcl::HostSpelling("2001:db8::1".into())),
    ] {
        assert_eq!(validate(&acl), Err(reason));
    }
}

#[test]
fn a_producer_needs_a_grant_that_no_denial_covers() {
    for (granted, denied, writes) in [
        ("ab", "x", true),
        ("ab", "ab", false),
        ("ab", "a*", false),
        ("ab*", "ab", true),
        ("ab*", "abc*", true),
        ("ab*", "a*", false),
        ("*", "a*", true),
        ("ab", "*", false),
    ] {
        let acls = [acl(Allow, "alice", Write, granted), acl(Deny, "*", All, denied)];
        assert_eq!(permissions(&acls, "alice").writes_some_topic(), writes, "{granted} without {denied}");
        assert!(!permissions(&acls, "bob").writes_some_topic());
    }
}

#[test]
fn filters_compare_exactly_unless_they_ask_for_matches() {
    let access = access(&["ab", "ab*", "a*", "abc*", "*", "x"].map(|topic| acl(Allow, "*", All, topic)));
    let named = |patterns| AclFilter { name: Some("ab".into()), patterns, ..AclFilter::default() };
    for (filter, count) in [
        (AclFilter::default(), 6),
        (named(PatternFilter::Any), 2),
        (named(PatternFilter::Match), 4),
        (named(PatternFilter::Only(PatternType::Literal)), 1),
        (AclFilter { name: None, ..named(PatternFilter::Only(PatternType::Prefixed)) }, 3),
        (AclFilter { resource_type: Some(ResourceType::Group), ..AclFilter::default() }, 0),
        (AclFilter { principal: Some(Principal::user("alice")), ..AclFilter::default() }, 0),
        (AclFilter { host: Some("::1".into()), ..AclFilter::default() }, 0),
        (AclFilter { operation: Some(Read), ..AclFilter::default() }, 0),
        (AclFilter { permission: Some(Deny), ..AclFilter::default() }, 0),
    ] {
        assert_eq!(filter.select(&access).len(), count, "{filter:?}");
    }
}

#[test]
fn each_of_thousands_of_patterns_and_principals_is_found() {
    let names = || (0..3_000).map(|number| (format!("{number:04}"), number % 2 == 0));
    let granted = names().filter(|(_, is_granted)| *is_granted);
    let acls = granted.flat_map(|(name, _)| [acl(Allow, "*", Read, &format!("{name}*")), acl(Allow, &name, Read, "t")]);
    let (access, authorizer) = (access(&acls.collect::<Vec<_>>()), Authorizer::new(AclSettings::default()));
    for (name, is_granted) in names() {
        let user = authorizer.permissions(&access, &login(&name, &[]), [127, 0, 0, 1].into()).unwrap();
        for topic in ["t", &name, &format!("{name}-x")] {
            assert_eq!(user.allows(Read, Topic(topic)), is_granted, "{name} reads {topic}");
        }
    }
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let (users, hosts) = (select(vec!["alice", "al", "bob", "*"]), select(vec!["*", "127.0.0.1", "127.0.0.2"]));
    (select(vec![Allow, Allow, Deny]), users, hosts, select(vec![All, Read, Write]), "[aéè]{1,4}\\*?").prop_map(
        |(permission, user, host, operation, topic)| from_host(host, acl(permission, user, operation, &topic)),
    )
}

proptest! {
    #[test]
    fn the_search_decides_like_a_walk_over_all_acls(
        acls in proptest::collection::vec(any_acl(), 0..120),
        topic in "[aéè]{0,5}",
    ) {
        let filter = AclFilter { name: Some(topic.clone()), patterns: PatternFilter::Match, ..AclFilter::default() };
        let mut own = filter.select(&access(&acls));
        own.retain(|Acl { entry, .. }| {
            ["alice", "*"].contains(&&*entry.principal.name) && entry.host != "127.0.0.2" && entry.operation != Write
        });
        let expected = !own.is_empty() && own.iter().all(|acl| acl.entry.permission == Allow);
        prop_assert_eq!(permissions(&acls, "alice").allows(Read, Topic(&topic)), expected);
    }
}

fn of_group(mut acl: Acl) -> Acl {
    acl.entry.principal.kind = Principal::GROUP.into();
    acl
}

#[test]
fn a_grant_includes_the_lower_roles_and_a_denial_the_higher_ones() {
    let roles = |given: &[(_, &str)]| {
        let mut acls = Vec::from_iter(given.iter().map(|(permission, role)| acl(*permission, "a", All, role)));
        acls.iter_mut().for_each(|acl| acl.pattern.resource_type = ResourceType::Role);
        let authorizer = Authorizer::new(AclSettings { allows_without_acl: true, ..AclSettings::default() });
        let own = authorizer.permissions(&access(&acls), &login("a", &[]), [127, 0, 0, 1].into()).unwrap();
        ROLE_NAMES.into_iter().filter(|role| own.role_decision(role).is_allowed()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(roles(&[]), "", "a resource without ACLs gives no role");
    assert_eq!(roles(&[(Allow, "operator")]), "viewer operator");
    assert_eq!(roles(&[(Allow, "admin"), (Deny, "operator")]), "");
    assert_eq!(roles(&[(Allow, "admin"), (Allow, "viewer"), (Deny, "admin")]), "viewer");
}

proptest! {
    /// Each client asks twice, and others ask in between, so a wrongly remembered decision shows too.
    #[test]
    fn groups_decide_as_a_walk_over_all_acls_does(
        rows in proptest::collection::vec(
            (select(vec![Allow, Allow, Deny]), "[a-f]", any::<bool>(), select(vec![Read, Write, All]), "t|u|t\\*|\\*"),
            0..24,
        ),
        clients in proptest::collection::vec(("[ab]", proptest::collection::vec("[a-g]", 0..6)), 1..5),
    ) {
        let acls = Vec::from_iter(rows.iter().map(|(permission, name, is_group, operation, topic)| {
            let acl = acl(*permission, name, *operation, topic);
            if *is_group { of_group(acl) } else { acl }
        }));
        let (access, authorizer) = (access(&acls), Authorizer::new(AclSettings::default()));
        for (user, groups) in clients.iter().chain(&clients) {
            let client = login(user, &Vec::from_iter(groups.iter().map(String::as_str)));
            let own = authorizer.permissions(&access, &client, [127, 0, 0, 1].into()).unwrap();
            for (operation, topic) in [(Read, "t"), (Write, "t"), (Read, "u"), (Read, "tt")] {
                let matching = rows.iter().filter(|(_, name, is_group, named, pattern)| {
                    (if *is_group { groups.contains(name) } else { name == user })
                        && [operation, All].contains(named)
                        && pattern.strip_suffix('*').map_or(pattern == topic, |prefix| topic.starts_with(prefix))
                });
                let lowest = matching.map(|row| row.0).min();
                prop_assert_eq!(own.allows(operation, Topic(topic)), lowest == Some(Allow));
                prop_assert_eq!(matches!(own.decision(operation, Topic(topic)), Decision::Denied(..)), lowest == Some(Deny));
            }
        }
    }
}

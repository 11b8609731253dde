//! Release 0.5 stores ACLs for groups, and ignores them. An upgrade alone must change nobody's access.

use super::rollback::LAST_RELEASE;
use crate::security::fixture::{fetch_request, text};
use crate::security::sign_on::stage::{LISTENER, Stage};
use crate::support::{have, wait_for};
use highwater::metadata::access::acl::{Operation, PatternType, Permission, ResourceType};
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;

const CLAIM: &str = "highwater.oidc.groups.claim";
const NEW_CONFIGS: [&str; 4] =
    ["highwater.admin.logins", CLAIM, "highwater.oidc.client.id", "highwater.session.secret.key"];

/// Tells whether an intern may read the topic that is denied to interns, and the one that only they are allowed.
fn access(stage: &Stage) -> Option<[bool; 2]> {
    let mut connection = stage.nodes.connect(1, LISTENER);
    connection.login_bearer(&stage.provider.token("ann", &["interns"])).ok()?;
    let [pay, notes] = ["pay", "notes"].map(|topic| {
        let response = connection.try_call(12, &fetch_request(topic))?;
        Some(response.responses[0].partitions[0].error_code != TopicAuthorizationFailed.code())
    });
    Some([pay?, notes?])
}

fn start_last_release(stage: &mut Stage) {
    NEW_CONFIGS.iter().fold(&mut stage.nodes, |nodes, name| nodes.unset(name));
    stage.nodes.spawn_program(1, LAST_RELEASE);
    stage.nodes.wait_ready(1);
}

fn upgrade(stage: &mut Stage) {
    stage.nodes.stop(1);
    stage.nodes.set(CLAIM, "/groups").set("highwater.admin.logins", "true").start_node(1);
}

#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn stored_acls_for_groups_count_only_once_the_upgrade_is_finalized() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let mut stage = Stage::new("released-groups", 1);
    start_last_release(&mut stage);
    let acls = [
        ("User:*", Permission::Allow, "pay"),
        ("Group:interns", Permission::Deny, "pay"),
        ("Group:interns", Permission::Allow, "notes"),
    ];
    let acls = acls.map(|(principal, permission, topic)| {
        let acl = AclCreation::default().with_resource_type(ResourceType::Topic as i8).with_resource_name(text(topic));
        let acl = acl.with_resource_pattern_type(PatternType::Literal as i8).with_principal(text(principal));
        acl.with_host(text("*")).with_operation(Operation::Read as i8).with_permission_type(permission as i8)
    });
    let request = CreateAclsRequest::default().with_creations(acls.into());
    assert!(stage.nodes.login(1, LISTENER, "admin").call(3, &request).results.iter().all(|it| it.error_code == 0));
    let admin = stage.admin();
    let listed = admin.soon("highwater acl list | grep -c interns | grep -x 2 && highwater acl list");
    assert_eq!(access(&stage), Some([true, false]));

    upgrade(&mut stage);
    assert_eq!(access(&stage), Some([true, false]));
    for change in [
        "acl add Group:sre may act as admin",
        "user sign-out ann",
        "broker config set default highwater.oidc.groups.claim=/groups --yes",
        "broker config set default sasl.oauthbearer.expected.issuer=https://issuer.example",
        "broker config set default highwater.admin.logins=true",
    ] {
        admin.fails(&format!("highwater {change}"), "cluster upgrade finalize");
    }
    admin.soon("highwater doctor --fail-on never | grep -F 'Group:interns may not read topic pay'");
    admin.ok("highwater cluster upgrade status 2>&1 | grep -F 'Group:interns may read topic notes'");

    stage.nodes.stop(1);
    start_last_release(&mut stage);
    assert_eq!(access(&stage), Some([true, false]));
    assert_eq!(admin.soon("highwater acl list | grep -c interns | grep -x 2 && highwater acl list"), listed);

    upgrade(&mut stage);
    let told = admin.soon("highwater cluster upgrade finalize 2>&1");
    assert!(told.contains("begin to count") && told.contains("Group:interns may not read topic pay"), "{told}");
    wait_for("the groups count", super::cluster::DEADLINE, || access(&stage).filter(|it| *it == [false, true]));

    admin.ok("highwater acl add Group:sre may act as admin; highwater acl list | grep -F 'may act as admin'");
    assert_eq!(admin.ok(&format!("{LAST_RELEASE} acl list")), listed.replacen("2\n", "", 1), "it knows no roles");
}

//! Passwords and tokens on the admin port, roles, and the groups of open Kafka connections.

use super::stage::{LISTENER, Stage, basic, bearer};
use crate::security::admin_port::with_token;
use crate::security::fixture::*;
use crate::support::wait_for;
use highwater::proto::admin::*;
use highwater::proto::rpc;
use kafka_protocol::ResponseError::{
    ClusterAuthorizationFailed, DelegationTokenRequestNotAllowed, TopicAuthorizationFailed,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterConfigsRequest as ReplaceConfigsRequest, CreateDelegationTokenRequest, DescribeAclsRequest,
    IncrementalAlterConfigsRequest, alter_configs_request,
};
use serde_json::{Value, json};
use tonic::{Code, Status};

fn caller(stage: &Stage, authorization: &str) -> Result<CallerDescription, Status> {
    stage.grpc(1, Some(authorization)).call(rpc::logins::DESCRIBE_CALLER, DescribeCallerRequest {})
}

fn may_read(connection: &mut Connection, topic: &str) -> bool {
    connection.call(12, &fetch_request(topic)).responses[0].partitions[0].error_code != TopicAuthorizationFailed.code()
}

pub fn set_config(stage: &Stage, name: &str, value: Option<&str>) -> Result<(), Status> {
    let mut request = AlterConfigsRequest::default();
    match value {
        Some(value) => request.set = [(name.into(), value.into())].into(),
        None => request.unset.push(name.into()),
    }
    let token = std::fs::read_to_string(stage.nodes.dir.join("admin.token")).unwrap();
    stage.grpc(1, Some(&bearer(token.trim()))).call(rpc::configs::ALTER, request).map(drop)
}

#[test]
fn roles_come_from_acls_and_the_audit_log_names_the_person() {
    let mut stage = Stage::new("sign-on-roles", 1);
    stage.nodes.set("allow.everyone.if.no.acl.found", "true").start();
    stage.allow("Group:sre may act as operator\nGroup:interns may not act as operator\npat may act as viewer");
    let role = |authorization: &str| caller(&stage, authorization).unwrap().role.unwrap_or_default();
    let of_groups = |groups: &[&str]| bearer(&stage.provider.token("ann", groups));
    assert_eq!([&[][..], &["sre"], &["sre", "interns"]].map(|groups| role(&of_groups(groups))), ["", "operator", ""]);
    assert_eq!(["pat", "admin"].map(|user| role(&basic(user, &password(user)))), ["viewer", "admin"]);

    let list_users = |groups| stage.grpc(1, Some(&of_groups(groups))).call(rpc::users::LIST, ListUsersRequest {});
    assert_eq!(list_users(&["sre"]).unwrap().users.len(), 2);
    assert!(list_users(&[]).unwrap_err().message().contains("may act as operator"));
    let refusals =
        [("pat", "wrong"), ("nobody", "wrong")].map(|(user, it)| caller(&stage, &basic(user, it)).unwrap_err());
    assert_eq!((refusals[0].code(), refusals[0].message()), (Code::Unauthenticated, refusals[1].message()));

    let mut admin = stage.nodes.login(1, LISTENER, "admin");
    let all = DescribeAclsRequest::default().with_resource_type_filter(1).with_pattern_type_filter(1);
    let all = all.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
    let described = admin.call(3, &all.with_operation(1).with_permission_type(1));
    assert_eq!((described.error_code, described.resources.len()), (0, 0), "Kafka's clients know no roles");

    for fields in [
        json!({"caller": "User:ann", "credential": "bearer", "role": "operator", "method": "Users/List", "result": "Ok"}),
        json!({"caller": "User:ann", "role": null, "method": "Users/List", "result": "PermissionDenied"}),
        json!({"credential": "refused_login", "reason": "the password of the user \"pat\" is wrong"}),
    ] {
        let matches = |line: &Value| fields.as_object().unwrap().iter().all(|(key, value)| line[key] == *value);
        let find = || stage.audit_log(1).lines().flat_map(serde_json::from_str).find(matches);
        wait_for(&format!("the audit log has {fields}"), DEADLINE, find);
    }
}

#[test]
fn a_refused_token_names_its_claim_on_every_port() {
    let mut stage = Stage::new("sign-on-claims", 1);
    stage.nodes.set("highwater.oidc.groups.claim", "/groups").start();
    let with = |changes: Value| stage.provider.token_with(&changes);
    let (token, other) = (with(json!({})), with(json!({"sub": "admin"})));
    let parts = |token: &str| Vec::from_iter(token.split('.').map(String::from));
    let altered = [&*parts(&token)[0], &parts(&other)[1], &parts(&token)[2]].join(".");
    let tokens = [
        (with(json!({"exp": 1})), "claim exp"),
        (with(json!({"exp": null})), "claim exp"),
        (with(json!({"nbf": u32::MAX})), "claim nbf"),
        (with(json!({"aud": super::provider::CLIENT_ID})), "claim aud"),
        (with(json!({"sub": null})), "claim sub"),
        (with(json!({"groups": [1]})), "claim /groups"),
        (with(json!({"_claim_names": {"groups": "src1"}})), "too many groups"),
        (Issuer::new("foreign").token("ann"), "claim iss"),
        (altered, "no known key"),
    ];
    for (token, reason) in &tokens {
        let of_kafka = stage.nodes.connect(1, LISTENER).login_bearer(token).unwrap_err();
        let of_grpc = caller(&stage, &bearer(token)).unwrap_err();
        let mut browser = stage.browser().with_header("authorization", &bearer(token));
        let [of_registry, of_console] =
            [stage.registry("subjects"), stage.console(1, "topics")].map(|url| browser.get(&url));
        assert_eq!((of_grpc.code(), of_registry.status, of_console.status), (Code::Unauthenticated, 401, 401));
        for text in [&of_kafka, of_grpc.message(), &of_registry.text, &of_console.text.replace("&#x2f;", "/")] {
            assert!(text.contains(reason), "{reason}: {text}");
        }
    }
    let huge = with(json!({"groups": ["g".repeat(13_000)]}));
    assert!(caller(&stage, &bearer(&huge)).unwrap_err().message().contains("sasl.server.max.receive.size"));
    let logs = stage.nodes.log(1) + &stage.audit_log(1);
    assert!(tokens.iter().all(|(token, _)| !logs.contains(&parts(token)[1])));

    // People can often edit their own address at the issuer.
    set_config(&stage, "sasl.oauthbearer.sub.claim.name", Some("email")).unwrap();
    let by_email =
        |verified: Value| caller(&stage, &bearer(&with(json!({"email": "admin", "email_verified": verified}))));
    wait_for("the address names the user", DEADLINE, || by_email(json!(true)).ok().filter(|it| it.super_user));
    for verified in [json!(false), Value::Null] {
        assert!(by_email(verified).unwrap_err().message().contains("email_verified"));
    }
    let on_kafka = |verified: Value| {
        stage.nodes.connect(1, LISTENER).login_bearer(&with(json!({"email": "admin", "email_verified": verified})))
    };
    assert!(on_kafka(json!(false)).unwrap_err().contains("email_verified") && on_kafka(Value::Null).is_ok());
}

#[test]
fn an_open_connection_follows_its_newest_token_and_the_claim() {
    let mut stage = Stage::new("sign-on-connection", 1);
    stage.nodes.unset("highwater.oidc.groups.claim").set("delegation.token.secret.key", "a long random text").start();
    stage.allow("everyone may read topic pay\nGroup:/interns may not read topic pay");
    let (intern, other) = (stage.provider.token("ann", &["/interns"]), stage.provider.token("ann", &["/staff"]));
    let mut early = stage.kafka(1, &intern);
    assert!(may_read(&mut early, "pay"), "without the claim, groups have no effect");

    set_config(&stage, "highwater.oidc.groups.claim", Some("/groups")).unwrap();
    wait_for("the earlier connection ends", DEADLINE, || {
        early.try_call(12, &fetch_request("pay")).is_none().then_some(())
    });
    let mut connection = stage.kafka(1, &intern);
    assert!(!may_read(&mut connection, "pay"));
    for (token, is_allowed) in [(&other, true), (&intern, false)] {
        connection.login_bearer(token).unwrap();
        assert_eq!(may_read(&mut connection, "pay"), is_allowed);
    }

    let create = |token: &str| stage.kafka(1, token).call(2, &CreateDelegationTokenRequest::default()).error_code;
    assert_eq!(
        [&intern, &stage.provider.token("ann", &[])].map(|it| create(it)),
        [DelegationTokenRequestNotAllowed.code(), 0]
    );
}

#[test]
fn only_an_administrator_changes_the_issuer_and_needs_no_restart() {
    let mut stage = Stage::new("sign-on-issuer", 1);
    let names =
        ["jwks.endpoint.url", "expected.issuer", "expected.audience"].map(|end| format!("sasl.oauthbearer.{end}"));
    for name in names.iter().map(String::as_str).chain(["highwater.admin.logins"]) {
        stage.nodes.unset(name);
    }
    stage.nodes.set("sasl.enabled.mechanisms", "PLAIN").start();
    let ways = || stage.grpc(1, None).call(rpc::logins::DESCRIBE, DescribeLoginsRequest {}).unwrap();
    let token = bearer(&stage.provider.token("admin", &[]));
    assert!(!ways().takes_logins && ways().problem.contains("highwater.admin.logins"));
    for authorization in [&token, &basic("admin", &password("admin"))] {
        assert_eq!(caller(&stage, authorization).unwrap_err().code(), Code::Unauthenticated);
    }

    with_token(&stage.nodes, "operator")
        .fails("highwater broker config set default highwater.admin.logins=true", "role admin");
    stage.allow("pat may alter-configs the cluster");
    let mut pat = stage.nodes.login(1, LISTENER, "pat");
    let config = AlterableConfig::default().with_name(text(&names[1])).with_value(Some(text("https://other.example")));
    let resource = AlterConfigsResource::default().with_resource_type(4).with_configs(vec![config]);
    let refused = pat.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]));
    assert_eq!(refused.responses[0].error_code, ClusterAuthorizationFailed.code());
    assert!(set_config(&stage, &names[0], Some("file:///etc/hostname")).unwrap_err().message().contains("https://"));

    let values = [format!("{}/keys", stage.provider.url), stage.provider.url.clone(), AUDIENCE.into()];
    names.iter().zip(&values).for_each(|(name, value)| set_config(&stage, name, Some(value)).unwrap());
    set_config(&stage, "highwater.admin.logins", Some("true")).unwrap();
    wait_for("the token counts", DEADLINE, || caller(&stage, &token).ok());
    assert_eq!(ways().issuer, Some(stage.provider.url.clone()));

    // This request deletes all configs that it does not name.
    let nothing = alter_configs_request::AlterConfigsResource::default().with_resource_type(4);
    assert_eq!(pat.call(2, &ReplaceConfigsRequest::default().with_resources(vec![nothing])).responses[0].error_code, 0);
    assert!(stage.admin().ok("highwater broker config list default").contains(&values[0]));

    set_config(&stage, &names[2], Some("another")).unwrap();
    wait_for("the remembered login ends", DEADLINE, || {
        caller(&stage, &token).err().filter(|it| it.message().contains("aud"))
    });
}

#[test]
fn the_explanation_names_the_deciding_acl_and_a_login_learns_no_hidden_name() {
    let stage = Stage::start("sign-on-why", 1);
    stage.allow(
        "Group:staff may read topics starting with pay\nGroup:interns may not do anything with topic pay-merger",
    );
    let admin = stage.grpc(1, Some(&basic("admin", &password("admin"))));
    let why = |principal: &str, groups: &[&str], resource_type: &str, name: &str| {
        let (principal, resource_type, name) = (principal.into(), resource_type.into(), name.into());
        let question =
            Acl { principal, host: "*".into(), operation: "read".into(), resource_type, name, ..Acl::default() };
        let groups = groups.iter().map(ToString::to_string).collect();
        let found = admin.call(rpc::acls::EXPLAIN, ExplainRequest { question: Some(question), groups }).unwrap();
        let others = Vec::from_iter(found.other_acls.iter().map(|acl| &*acl.principal)).join(" ");
        format!(
            "{} {:?} {} [{others}]",
            found.allowed,
            found.rule(),
            found.deciding_acl.clone().unwrap_or_default().principal
        )
    };
    assert_eq!(why("User:ann", &[], "topic", "pay-merger"), "false NoGrant  [Group:staff]");
    assert_eq!(why("User:ann", &["staff"], "topic", "pay-merger"), "true Acl Group:staff [Group:interns]");
    assert_eq!(why("Group:interns", &["staff"], "subject", "pay-merger-value"), "false Acl Group:interns []");
    assert_eq!(why("User:admin", &["interns"], "topic", "pay-merger"), "true SuperUser  []");

    let own = caller(&stage, &bearer(&stage.provider.token("ann", &["staff", "interns", "unnamed"]))).unwrap();
    assert_eq!((own.name.as_str(), own.groups.join(" ")), ("User:ann", "interns staff unnamed".into()));
    assert_eq!(Vec::from_iter(own.acls.iter().map(|acl| &*acl.name)), ["pay"]);
}

#[test]
fn a_person_cannot_shed_a_denial_by_a_scope_or_by_a_copy_or_guess_unseen() {
    let mut stage = Stage::new("sign-on-escapes", 1);
    stage.nodes.set("highwater.oidc.scopes", "profile,groups").start();
    for (changes, reason) in [(json!({}), "lacks the claim /groups"), (json!({"groups": [], "typ": "ID"}), "claim typ")]
    {
        let refusal = stage.nodes.connect(1, LISTENER).login_bearer(&stage.provider.token_with(&changes)).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    stage.provider.state().person = json!({"sub": "ann"});
    let (_, page) = stage.browser().open(&stage.console(1, "sign-on"));
    assert!(page.status == 401 && page.text.contains("lacks the claim"), "{page:?}");

    stage.admin().ok("highwater topic create mine; highwater topic create other
        highwater topic create later --config highwater.schedule.target=other");
    stage.allow(
        "ann may do anything with all topics\nann may do anything with all groups\n\
         Group:interns may not read topic later\nGroup:interns may not read group workers",
    );
    for (groups, codes) in [(&["interns"][..], [29, 30]), (&[], [0, 0])] {
        let routes = [(2, "later", "highwater.schedule.target"), (32, "workers", "errors.deadletterqueue.topic.name")];
        let resources = routes.map(|(kind, name, config)| {
            let value = if kind == 2 { "mine" } else { "dlq.mine" };
            let config = AlterableConfig::default().with_name(text(config)).with_value(Some(text(value)));
            AlterConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(text(name))
                .with_configs(vec![config])
        });
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.into());
        let responses = stage.kafka(1, &stage.provider.token("ann", groups)).call(1, &request).responses;
        assert_eq!(Vec::from_iter(responses.iter().map(|it| it.error_code)), codes, "{responses:?}");
    }

    // This group reads no topic yet.
    let copies = "errors.deadletterqueue.copy.record.enable";
    stage.allow("bob may do anything with all groups\nbob may not read topic other");
    for (user, groups, is_allowed) in [("ann", &["interns"][..], false), ("bob", &[], false), ("ann", &[], true)] {
        let token = stage.provider.token(user, groups);
        let config = AlterableConfig::default().with_name(text(copies)).with_value(Some(text("true")));
        let resource = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("new"));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
        assert_eq!(stage.kafka(1, &token).call(1, &request).responses[0].error_code == 0, is_allowed);
        let set = [(copies.into(), "true".into())].into();
        let request = AlterConfigsRequest { group: Some("new".into()), set, ..Default::default() };
        assert_eq!(stage.grpc(1, Some(&bearer(&token))).call(rpc::configs::ALTER, request).is_ok(), is_allowed);
    }

    let mut guessing = stage.browser().with_header("authorization", &basic("pat", "a guess"));
    assert_eq!(guessing.get(&stage.console(1, "sign-in")).status, 401);
    wait_for("the guess is audited", DEADLINE, || {
        stage.audit_log(1).contains("the password of the user").then_some(())
    });
}

#[test]
fn copies_need_the_same_grants_on_both_ports() {
    let stage = Stage::start("sign-on-copies", 1);
    stage.admin().ok("highwater topic create now; highwater topic create dlq.work
        highwater topic create later --config highwater.schedule.target=now");
    stage.allow("everyone may alter-configs all topics\neveryone may alter-configs all groups");
    stage.allow("everyone may describe all topics\neveryone may write topic now");
    stage.allow("ann may read all topics\nann may write topic dlq.work");
    stage.allow("eve may read topic later\neve may write topic dlq.work");
    let changes = [
        (2, "later", "highwater.schedule.target", "now"),
        (2, "dlq.work", "errors.deadletterqueue.group.enable", "true"),
        (32, "work", "errors.deadletterqueue.topic.name", "dlq.work"),
        (32, "work", "errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let on_kafka = |token: &str, (kind, name, config, value): (i8, &str, &str, &str)| {
        let config = AlterableConfig::default().with_name(text(config)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        let request =
            IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
        stage.kafka(1, token).call(1, &request).responses[0].error_code == 0
    };
    for change @ (kind, name, config, value) in changes {
        // The group has no members, so it could come to read any topic.
        for (user, is_allowed) in [("bob", false), ("eve", !config.contains("copy")), ("ann", true)] {
            let token = stage.provider.token(user, &[]);
            let (topic, group) = ((kind == 2).then(|| name.into()), (kind == 32).then(|| name.into()));
            let set = [(config.into(), value.into())].into();
            let request = AlterConfigsRequest { topic, group, set, ..Default::default() };
            let on_grpc = stage.grpc(1, Some(&bearer(&token))).call(rpc::configs::ALTER, request);
            assert_eq!([on_kafka(&token, change), on_grpc.is_ok()], [is_allowed; 2], "{user}, {config}: {on_grpc:?}");
        }
    }

    set_config(&stage, "highwater.admin.logins", Some("false")).unwrap();
    let bob = stage.provider.token("bob", &[]);
    wait_for("Kafka's rules hold again", DEADLINE, || changes.iter().all(|it| on_kafka(&bob, *it)).then_some(()));
}

#[test]
fn a_limited_login_and_missing_keys_lead_to_no_false_result() {
    let stage = Stage::start("sign-on-results", 1);
    let (admin, nodes) = (stage.admin(), &stage.nodes);
    let login = format!(
        "admin = '{}'\nca = '{}'\nuser = 'pat'\npassword = '{}'",
        nodes.admin(1),
        nodes.ca.path,
        password("pat")
    );
    let pat = admin.with_settings(&nodes.write("pat.toml", &login));
    for command in ["cluster status", "broker can-stop 1", "broker disks"] {
        pat.fails(&format!("highwater {command}"), "role viewer");
    }

    let both = [
        "topics: [{name: kept}, {name: secret}, {name: shared}]",
        "groups: [{name: secret, configs: {share.auto.offset.reset: earliest}}]",
        "schemas: [{subject: secret-value, compatibility: FULL}]",
    ];
    nodes.write("both.yaml", &both.join("\n"));
    nodes.write("shared.yaml", "topics: [{name: shared}]");
    nodes.write("one.yaml", "topics: [{name: kept}]");
    admin.ok("highwater apply -f both.yaml --name team; highwater apply -f shared.yaml --name other");
    stage.allow("pat may act as operator\npat may not do anything with topic secret\npat may describe topic kept");
    stage.allow("pat may not do anything with group secret");
    for command in ["apply -f one.yaml --name team --prune", "export"] {
        let said = pat.ok(&format!("highwater {command} 2>&1"));
        assert!(said.contains("ACLs hide") && !said.contains("name: secret"), "{said}");
    }
    let pruned = admin.run("highwater apply -f one.yaml --name team --prune --diff").stdout();
    for hidden in ["delete topic secret", "group secret", "secret-value"] {
        assert!(pruned.contains(hidden), "{hidden} stays in its set: {pruned}");
    }
    let pruned = admin.run("highwater apply -f one.yaml --name other --prune --diff").stdout();
    assert!(pruned.contains("delete topic shared"), "the first set has released it: {pruned}");
    admin.ok("highwater acl why pat may read subject kept-value");

    stage.allow("Group:interns may not read topic kept");
    // The console's client sends the claim, which says nothing about the other clients.
    stage.signed_on("ann", &["interns"]);
    for (claims, is_noted) in [(json!({"roles": ["interns"]}), true), (json!({"groups": []}), false)] {
        stage.kafka(1, &stage.provider.token_with(&claims));
        let has_note = || admin.run("highwater doctor").stdout().contains("No access token has had the claim");
        wait_for("the doctor has judged the claim", DEADLINE, || (has_note() == is_noted).then_some(()));
    }

    set_config(&stage, "sasl.oauthbearer.jwks.endpoint.url", Some(&format!("{}/none", stage.provider.url))).unwrap();
    let is_found = || admin.run("highwater doctor").stdout().contains("keys cannot be read").then_some(());
    wait_for("the doctor reports the keys", DEADLINE, is_found);
}

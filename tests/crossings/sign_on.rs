//! Plays the table of sessions in docs/operate/crossings.md, and checks that no event widens somebody's access in silence.

use crate::security::admin_commands::Shell;
use crate::security::sign_on::browser::Browser;
use crate::security::sign_on::stage::Stage;
use crate::support::{Cluster, Finished, wait_for};
use std::path::Path;
use std::time::Duration;

const PAGE: &str = include_str!("../../docs/operate/crossings.md");
const DEADLINE: Duration = Duration::from_secs(90);
const CLAIM: &str = "highwater.oidc.groups.claim";
const DENIAL: &str = "Group:interns may not read topic pay";
const ROLE: &str = "Group:sre may act as operator";

/// Returns a living session, and one that is to be signed out.
fn sessions(stage: &Stage) -> [Browser; 2] {
    ["admin", "pat"].map(|user| stage.signed_in(user))
}

#[track_caller]
fn assert_column(event: &str, stage: &Stage, sessions: &mut [Browser; 2]) {
    let lines = PAGE.lines().skip_while(|line| !line.starts_with("| session |")).take(4);
    let table = Vec::from_iter(lines.map(|line| Vec::from_iter(line.split('|').map(str::trim))));
    let column = table[0].iter().position(|head| *head == event).expect("the table has the event");
    let found = sessions.each_mut().map(|browser| match browser.get(&stage.console(1, "topics")) {
        page if page.status == 200 => "kept",
        page if page.text.contains("sign in again") => "gone",
        page => panic!("{page:?}"),
    });
    assert_eq!(found, [table[2][column], table[3][column]], "{event}");
}

#[track_caller]
fn assert_says(finished: Finished, phrases: &[&str]) -> String {
    let printed = finished.stdout() + &finished.stderr();
    assert!(finished.ok() && phrases.iter().all(|it| printed.contains(it)), "wanted {phrases:?}:\n{printed}");
    printed
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn sessions_and_groups_meet_a_failover_and_a_recovery() {
    let mut stage = Stage::new("sessions-recovery", 3);
    stage.nodes.unset(CLAIM).start();
    stage.allow(&format!("{DENIAL}\n{ROLE}"));
    let (admin, mut first) = (stage.admin(), sessions(&stage));
    admin.ok("highwater user sign-out pat");
    for node in [3, 2, 1] {
        stage.nodes.kill(node);
        stage.nodes.start_node(node);
    }
    assert_column("failover", &stage, &mut first);

    // The survivor misses a sign-out and the claim.
    let mut second = sessions(&stage);
    stage.nodes.stop(1);
    for change in ["user sign-out pat".into(), format!("broker config set default {CLAIM}=/groups --yes")] {
        admin.soon(&format!("highwater {change} --admin {}", stage.nodes.admin(2)));
    }
    [2, 3].into_iter().for_each(|node| stage.nodes.kill(node));
    stage.nodes.spawn(1);
    let plan = admin.soon("highwater cluster recover --lost 2,3 -o json");
    let token = serde_json::from_str::<serde_json::Value>(&plan).unwrap()["token"].as_str().unwrap().to_string();
    let result = admin.soon(&format!("highwater cluster recover --lost 2,3 --execute {token} 2>&1"));
    for phrase in ["ACCESS MAY BE WIDER", "DENIALS WILL HAVE NO EFFECT", DENIAL] {
        assert!(plan.contains(phrase) && result.contains(phrase), "{phrase}:\n{plan}\n{result}");
    }
    stage.nodes.wait_ready(1);
    assert_column("recovery", &stage, &mut second);
}

fn with_bucket(name: &str, bucket: &Path) -> Stage {
    let mut stage = Stage::new(name, 1);
    stage.nodes.set("highwater.tier.url", &bucket.display().to_string());
    stage.nodes.set("highwater.tier.encryption.key", "the key of this test");
    stage.nodes.set("highwater.tier.checkpoint.interval.ms", "3600000");
    stage
}

fn restore(admin: &Shell, flags: &str) -> Finished {
    let command = format!("highwater cluster restore {flags}");
    wait_for(&command, DEADLINE, || Some(admin.run(&command)).filter(Finished::ok))
}

#[test]
fn a_restore_ends_all_sessions_and_names_the_claim_that_only_the_old_files_had() {
    let bucket = tempfile::tempdir().unwrap();
    let mut lost = with_bucket("sessions-lost", bucket.path());
    lost.nodes.start();
    lost.allow(&format!("{DENIAL}\n{ROLE}"));
    let old = sessions(&lost);
    lost.admin().ok("highwater broker config set default sasl.oauthbearer.expected.audience=older");
    lost.admin().soon("highwater tier sync");
    lost.admin().ok("highwater user sign-out pat");
    let old_issuer = format!("sasl.oauthbearer.expected.issuer={}", lost.provider.url);
    lost.nodes.kill(1);

    let mut stage = with_bucket("sessions-restored", bucket.path());
    stage.nodes.unset(CLAIM).start();
    let (admin, mut own) = (stage.admin(), sessions(&stage));
    let claim = format!("{CLAIM}=/groups (here: not set)");
    let phrases = [&*claim, &old_issuer, "audience=older", "DENIALS WILL HAVE NO EFFECT", DENIAL, ROLE, "is back"];
    assert_says(restore(&admin, "--dry-run"), &phrases);
    // The users keep their passwords then, so only the restore itself can end their sessions.
    assert_says(restore(&admin, "--yes --without-secrets"), &phrases);
    let mut old = old.map(|browser| {
        // The new cluster has another CA.
        let mut moved = stage.browser();
        moved.cookies = browser.cookies;
        moved
    });
    assert_column("restore", &stage, &mut old);
    assert_column("restore", &stage, &mut own);
    assert_says(admin.run("highwater export"), &[DENIAL, ROLE, "sasl.oauthbearer.expected.audience: older"]);
}

#[test]
fn a_takeover_names_the_copied_denials_that_have_no_effect() {
    let acls = ["authorizer.class.name=standard", "super.users=User:ANONYMOUS"];
    let [east, west] = ["groups-east", "groups-west"].map(|name| Cluster::start(name, 1, &acls));
    let run = |site: &Cluster, line: &str| site.cli(1, &Vec::from_iter(line.split(' ')));
    ["pay", "second", "third"].into_iter().for_each(|topic| east.create_topic(topic, 1, 1, &[]));
    run(&east, &format!("acl add {DENIAL}")).assert_ok("acl add");
    run(&west, &format!("broker config set default {CLAIM}=/groups")).assert_ok("config set");
    run(&west, &format!("mirror create east --source {} --topics .*", east.bootstrap())).assert_ok("mirror create");
    wait_for("the copy is whole", DEADLINE, || run(&west, "mirror verify east").ok().then_some(()));

    assert!(!assert_says(run(&west, "mirror promote east pay"), &["pay"]).contains("DENIALS"));
    run(&west, &format!("broker config unset default {CLAIM} --yes")).assert_ok("config unset");
    assert_says(run(&west, "mirror promote east second"), &["DENIALS HAVE NO EFFECT", DENIAL]);
    assert_says(run(&west, "mirror failover east --yes"), &["DENIALS HAVE NO EFFECT", DENIAL]);
}

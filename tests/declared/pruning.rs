//! A set deletes only what it has declared itself, also after restarts, restores and upgrades.

use super::site::Site;
use crate::released::rollback::LAST_RELEASE;
use crate::support::have;

const TWO: &str = "topics: [{name: a}, {name: b}]";
const ONE: &str = "topics: [{name: a}]";

#[test]
fn a_set_prunes_only_what_it_alone_has_declared() {
    let site = Site::start(1, "");
    let mine = "topics: [{name: gone}, {name: shared}, {name: again}, {name: kept, configs: {segment.ms: 900000}}]
acls: [a may not read topic gone]";
    site.apply(mine, "--name mine", 0, &[]);
    site.apply("topics: [{name: shared}]", "--name theirs", 0, &["nothing to change"]);
    site.shell.ok("highwater topic create by-hand; highwater topic delete again; highwater topic create again
        highwater topic config set kept max.message.bytes=5000; highwater acl add b may read topic gone
        seq 10 | highwater produce gone; mkdir empty");
    site.cluster.kill_and_start_all();

    let (before, less) = (site.export(), "topics: [{name: kept}]");
    site.apply(less, "--name mine", 0, &["nothing to change", "kept without --prune: topic gone"]);
    site.apply(less, "--name mistyped --prune --dry-run", 0, &["nothing to change"]);
    site.apply(less, "--prune", 2, &["--name"]);
    site.apply(less, "--name mine --prune", 1, &["as many as 10 records of topic gone", "this denial", "--yes"]);
    site.apply("# nothing\n", "--name mine --prune --yes", 1, &["has no declaration"]);
    site.exits("highwater apply -f empty --name mine --prune --yes", 1, &["has no file"]);
    site.apply(less, "-f empty --name mine --prune --yes", 1, &["empty has no declaration"]);
    site.apply(less, "-f emtpy --name mine --prune --yes", 1, &["cannot read emtpy"]);
    site.shell.ok("highwater topic config set gone highwater.protected=true");
    site.apply(less, "--name mine --prune --yes", 1, &["is protected"]);
    site.shell.ok("highwater topic config unset gone highwater.protected");
    assert_eq!(site.export(), before);

    site.apply(less, "--name mine --prune --yes", 0, &["0 created, 1 changed, 2 deleted", "topic shared (set theirs)"]);
    assert_eq!(site.topics(), "again by-hand kept shared");
    let after = site.export();
    assert!(after.contains("max.message.bytes") && after.contains("b may read") && !after.contains("segment.ms"));
    site.apply("{}", "--name theirs --prune --yes", 0, &["delete topic shared"]);
}

#[test]
fn consent_covers_neither_the_records_nor_the_run_that_arrive_during_the_question() {
    let site = Site::start(1, "");
    site.apply(TWO, "--name s", 0, &[]);
    site.write("a.yaml", ONE);
    let consent_after = |meanwhile: &str| {
        format!(
            r#": >screen
            {{ timeout 90 sh -c 'until grep -q "to confirm" screen; do sleep 0.05; done'; {meanwhile} >&2; echo apply; }} |
                script -qefc 'highwater apply -f a.yaml --name s --prune' screen"#
        )
    };
    let produce = "seq 10 | highwater produce b";
    site.exits(&consent_after(produce), 4, &["has no records now", "the losses have changed"]);
    site.write("newer.yaml", TWO);
    let newer_run = "highwater apply -f newer.yaml --name s";
    site.exits(&consent_after(newer_run), 4, &["nothing to change", "another `highwater apply`"]);
    assert_eq!(site.topics(), "a b");
    site.exits(&consent_after(produce), 0, &["as many as 10 records", "1 deleted"]);
    assert_eq!(site.topics(), "a");
}

#[test]
fn a_set_survives_a_restore_and_respects_its_hold() {
    let site = Site::start(1, "--tiered");
    site.apply("topics: [{name: a}, {name: b, configs: {remote.storage.enable: true}}]", "--name s", 0, &[]);
    site.shell.ok("seq 10 | highwater produce b");
    site.shell.soon("highwater tier sync");
    site.cluster.kill(1);
    site.shell.ok(&site.dev("highwater", "--fresh --tiered --keep-bucket"));
    site.shell.ok("highwater cluster restore --yes");
    site.apply(ONE, "--name s --prune --yes", 1, &["hold on deletions"]);
    site.shell.soon("highwater cluster hold release --yes");
    site.apply(ONE, "--name s --prune --yes", 0, &["delete topic b"]);
}

#[test]
fn a_mirror_is_neither_exported_nor_changed() {
    let (source, site) = (Site::start(1, ""), Site::start(1, ""));
    source.apply(&format!("{ONE}\nschemas: [{{subject: s, format: avro, text: '\"int\"'}}]"), "", 0, &[]);
    let (bootstrap, registry) = (source.cluster.bootstrap(), source.cluster.port + 4);
    site.shell.ok(&format!(
        "highwater mirror create old --source {bootstrap} --topics a --schemas http://127.0.0.1:{registry}"
    ));
    site.shell.soon("highwater topic describe a; highwater export | grep 'subject: s'");
    site.exits("highwater export | highwater apply -f -", 0, &["nothing to change"]);
    assert!(!site.exits("highwater export", 0, &["a link writes topic a"]).contains("partitions"));
    site.apply("topics: [{name: a, partitions: 2}]", "--yes", 1, &["is a mirror"]);
    site.apply(ONE, "--name s", 0, &["nothing to change"]);
    site.apply("{}", "--name s --prune --yes", 1, &["is a mirror"]);
}

#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn before_an_upgrade_is_finalized_apply_works_and_remembers_nothing() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let site = Site::new(1);
    site.shell.ok(&site.dev(LAST_RELEASE, ""));
    site.apply(TWO, "--name s", 4, &["release 0.6"]);
    site.shell.ok(&format!("{LAST_RELEASE} dev stop; highwater dev --detach"));
    let unprotected = "topics: [{name: a, configs: {highwater.protected: false}}, {name: b}]";
    site.apply(unprotected, "--name s", 0, &["2 created", "the set s is not remembered", "upgrade finalize"]);
    site.apply(unprotected, "--diff", 0, &["nothing to change"]);
    site.apply(ONE, "--name s --prune --yes", 0, &["nothing is pruned"]);
    site.shell.ok(&format!("highwater dev stop; {LAST_RELEASE} dev --detach; {LAST_RELEASE} dev stop"));
    site.shell.ok("highwater dev --detach; highwater cluster upgrade finalize");
    site.apply(TWO, "--name s", 0, &["nothing to change"]);
    site.apply(ONE, "--name s --prune --yes", 0, &["delete topic b"]);
}

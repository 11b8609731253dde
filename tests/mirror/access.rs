//! The ACLs of teams that move one after the other, and the ban of `promote --deny-writes`.

use super::support::*;
use crate::security::fixture::{Nodes, password};
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::process::Command;
use std::time::Duration;

/// A source with ACLs, and a cluster with the link `old` to it.
struct Sites {
    source: Nodes,
    here: Cluster,
}

impl Sites {
    fn start(name: &str, topics: &[&str], acls: &[&str]) -> Sites {
        let mut source = Nodes::new(name, 1);
        source.listener("sasl", "SASL_PLAINTEXT").users(&["admin"]).acls().start();
        let sites = Sites { source, here: Cluster::start(&format!("{name}-here"), 1, &SMALL) };
        topics.iter().for_each(|topic| drop(sites.at_source(&format!("topic create {topic} --partitions 1"))));
        acls.iter().for_each(|acl| drop(sites.at_source(&format!("acl add {acl}"))));
        let directory = sites.here.node_dir(1).join("data/mirror-credentials");
        std::fs::create_dir_all(&directory).expect("a directory");
        let login = format!("protocol = 'SASL_PLAINTEXT'\nuser = 'admin'\npassword = '{}'", password("admin"));
        std::fs::write(directory.join("admin.toml"), login).expect("written");
        sites.source.login(1, "sasl", "admin");
        let from = sites.source.address(1, "sasl");
        sites.here(&format!("mirror create old --source {from} --topics .* --groups .* --credentials admin"));
        sites
    }

    #[track_caller]
    fn at_source(&self, words: &str) -> String {
        self.source.cli(1, &Vec::from_iter(words.split(' '))).assert_ok("a command at the source").stdout()
    }

    #[track_caller]
    fn here(&self, words: &str) -> String {
        self.here.cli(1, &Vec::from_iter(words.split(' '))).assert_ok("a command here").stdout()
    }

    fn is_banned(&self, topic: &str) -> bool {
        self.at_source("acl list").contains(&format!("everyone may not write topic {topic}"))
    }
}

#[test]
fn a_team_that_has_moved_keeps_its_acls_and_a_revoked_one_stays_away() {
    let of_shop = ["shop may write topic orders", "shop may read group shop", "shop may write transactional-id shop"];
    let of_others = ["bank may read topic payments", "bank may read group bank", "eve may read group eve"];
    let sites = Sites::start("link-teams", &["orders", "payments"], &[of_shop, of_others].concat());
    sites.here("mirror promote old orders");
    sites.here("acl remove eve may read group eve");

    of_shop.iter().for_each(|acl| drop(sites.at_source(&format!("acl remove {acl}"))));
    sites.at_source("acl add shop may not read group shop");
    sites.at_source("acl remove bank may read group bank");
    let acls = wait_for("the team that has not moved loses its ACL", DEADLINE, || {
        Some(sites.here("acl list")).filter(|acls| !acls.contains("group bank"))
    });
    assert!(of_shop.iter().all(|acl| acls.contains(acl)), "the team that has moved keeps its ACLs:\n{acls}");
    assert!(!acls.contains("eve") && !acls.contains("may not"), "{acls}");
    wait_status(&sites.here, "old", "the Deny is reported", |it| it["problems"].to_string().contains("lock out"));
}

#[test]
fn a_deny_for_a_group_is_copied_only_while_the_groups_claim_is_in_force() {
    let acls =
        ["ann may read topic orders", "Group:shop may write topic orders", "Group:interns may not read topic orders"];
    let sites = Sites::start("link-group-acls", &["orders"], &acls);
    let from = sites.source.address(1, "sasl");
    let check = || {
        let said = sites.here(&format!("mirror check old --source {from} --topics .* --credentials admin"));
        said.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let wait_copied = |expected: [bool; 3]| {
        wait_for(&format!("these ACLs are here: {expected:?}"), DEADLINE, || {
            let listed = sites.here("acl list");
            (acls.map(|acl| listed.contains(acl)) == expected).then_some(())
        });
    };
    let said = check();
    for words in ["Group:interns: ", "Deny ACLs would have no effect", "Group:shop: ", "highwater.oidc.groups.claim"] {
        assert!(said.contains(words), "{words}: {said}");
    }
    wait_copied([false, true, false]);

    sites.here("broker config set default highwater.oidc.groups.claim=/groups --yes");
    wait_copied([true, true, true]);
    assert!(check().contains("no effect at the source, but count here"), "{}", check());
    for (claim, differs) in [("/roles", true), ("/groups", false)] {
        sites.at_source(&format!("broker config set default highwater.oidc.groups.claim={claim} --yes"));
        let is_expected = |said: &String| match differs {
            true => said.contains("from the claim /roles, and this cluster from /groups"),
            false => !said.contains("claim") && !said.contains("Group:"),
        };
        wait_for(&format!("the check has compared {claim}"), DEADLINE, || Some(check()).filter(is_expected));
    }

    sites.here("broker config unset default highwater.oidc.groups.claim --yes");
    // The denial stays, so that it counts again with the claim, even after the link has ended.
    wait_copied([false, true, true]);
}

#[test]
fn a_teams_own_ban_is_copied() {
    let sites = Sites::start("link-frozen", &["frozen", "open"], &["everyone may not write topic frozen"]);
    assert!(sites.here("acl list").contains("everyone may not write topic frozen"));
    let said = sites.here("mirror promote old frozen --deny-writes");
    assert!(said.contains("denies User:* all writes to topic frozen"), "{said}");

    sites.here("mirror promote old open");
    sites.here("mirror promote old open --deny-writes");
    assert!(sites.is_banned("open"), "the flag also works for a topic that is promoted already");
}

#[test]
fn the_ban_of_an_interrupted_promotion_is_reported_and_lifted() {
    let sites = Sites::start("link-ban", &["frozen", "orders"], &["everyone may not write topic frozen"]);
    // A member at the source holds the promotion up.
    let member: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", sites.source.address(1, "sasl"))
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism", "PLAIN")
        .set("sasl.username", "admin")
        .set("sasl.password", password("admin"))
        .set("group.id", "billing")
        .set("log_level", "0")
        .create()
        .expect("a consumer");
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("orders", 0, Offset::Offset(0)).expect("an offset");
    wait_for("the offset is committed", DEADLINE, || member.commit(&offsets, CommitMode::Sync).ok());
    member.subscribe(&["orders"]).expect("subscribed");
    wait_for("the member has joined", DEADLINE, || {
        member.poll(Duration::from_millis(50));
        member.assignment().ok().filter(|assigned| assigned.count() > 0)
    });
    let interrupt_promotion = || {
        let mut command = Command::new(HIGHWATER);
        command.args([
            "mirror",
            "promote",
            "old",
            "--deny-writes",
            "--timeout",
            "10m",
            "--admin",
            &sites.here.admin(1),
        ]);
        let _promotion = Process::start("promote", command, sites.source.dir.join("promote.log"));
        wait_status(&sites.here, "old", "it has begun", |it| named(&it["topics"], "orders")["state"] == "promoting");
        sites.here.kill(1);
        sites.here.start_node(1);
        assert!(sites.is_banned("orders"));
    };

    interrupt_promotion();
    let repeated = mirror(&sites.here, &["promote", "old", "--deny-writes", "--timeout", "1s"]);
    assert!(!sites.is_banned("orders"), "the refused promotion leaves no ban: {}", repeated.stderr());
    assert_refused(&repeated, "lifted from topic orders");

    interrupt_promotion();
    wait_status(&sites.here, "old", "the ban is reported", |it| it["problems"].to_string().contains("denies writes"));
    assert!(sites.here("mirror resume old").contains("lifted from topic orders"));
    assert_eq!(sites.at_source("acl list").matches("may not").count(), 1, "only the team's own ban is left");

    drop(member);
    let promote = || mirror(&sites.here, &["promote", "old", "--deny-writes", "--timeout", "90s"]);
    let runs = std::thread::scope(|scope| [scope.spawn(promote), scope.spawn(promote)].map(|run| run.join()));
    for run in runs {
        run.expect("the thread ends").assert_ok("one of two promotions at once");
    }
    assert!(sites.is_banned("orders") && !sites.here("acl list").contains("orders"));
}

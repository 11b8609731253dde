//! A running link meets undone metadata, protection, revoked permissions and a backup that is behind.

use super::table::events::recover_from_first_node;
use super::table::site::Site;
use crate::mirror::support::{assert_refused, committed, create_link, mirror, read, wait_status};

const CREATE: &str = "highwater topic create t --partitions 1";

fn linked(name: &str, nodes: [u16; 2], script: &str) -> (Site, Site) {
    let (east, west) = (Site::start(&format!("{name}-east"), nodes[0]), Site::start(&format!("{name}-west"), nodes[1]));
    east.run(script);
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    (east, west)
}

fn wait_records(site: &Site, topic: &str, count: usize) {
    site.wait_for(&format!(
        "highwater consume {topic} --from-beginning --until-end >/dev/null
        highwater consume {topic} --from-beginning --until-end | wc -l | grep -w {count}"
    ));
}

fn wait_problem(site: &Site, text: &str) {
    wait_status(&site.cluster, "l", text, |status| status.to_string().contains(text));
}

/// Returns the configs of the copy, after a round that has seen the source's present ones.
fn copied_configs(east: &Site, west: &Site) -> String {
    east.wait_for("highwater topic config set t max.message.bytes=77777");
    west.wait_for("highwater topic describe t | grep max.message.bytes=77777")
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_undone_configs_of_a_source_do_not_reach_the_last_copy() {
    let (east, west) = linked("undone-configs", [3, 1], &format!("{CREATE} --config cleanup.policy=compact,delete"));
    east.wait_whole();
    east.cluster.stop(1);
    east.wait_for("highwater topic config set t cleanup.policy=delete retention.ms=-1");
    west.wait_for("highwater topic describe t | grep retention.ms=-1");
    east.run("seq 10 | highwater produce t");
    wait_records(&west, "t", 10);
    recover_from_first_node(&east);
    let configs = copied_configs(&east, &west);
    assert!(configs.contains("retention.ms=-1") && !configs.contains("compact"), "{configs}");
    west.wait_for("highwater mirror reverse l t --cut-tail");
    east.run("highwater cluster hold release --yes");
    west.wait_for("highwater topic describe t | grep compact");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_link_neither_shortens_nor_purges_a_protected_copy() {
    let (east, west) = linked("protected-copy", [1, 1], &format!("{CREATE}; seq 10 | highwater produce t"));
    wait_records(&west, "t", 10);
    west.run("highwater topic config set t highwater.protected=true");
    east.run("highwater topic config set t retention.ms=3600000");
    assert!(copied_configs(&east, &west).contains("retention.ms=604800000"));
    assert_refused(&mirror(&west.cluster, &["promote", "l"]), "protected");
    wait_problem(&west, "still deletes the records that expire");
    west.run("highwater topic config set t highwater.protected=false");
    west.wait_for("highwater topic describe t | grep retention.ms=3600000");

    west.run("highwater topic config set t highwater.protected=true");
    west.cluster.stop(1);
    east.run("seq 10 | highwater produce t; highwater topic purge t --yes");
    west.cluster.start_node(1);
    wait_problem(&west, "t-0 is stopped");
    assert_eq!(mirror(&west.cluster, &["status", "l"]).stdout().matches("problem: t-0").count(), 1);
    assert_refused(&mirror(&west.cluster, &["resume", "l", "t"]), "protected");
    assert_eq!(read(&west.cluster, "t").len(), 10);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_former_source_removes_or_names_the_permissions_that_were_revoked() {
    let script = format!("{CREATE}; for user in early late; do highwater acl add $user may read topic t; done");
    let (east, west) = linked("revoked", [1, 1], &script);
    west.wait_for("highwater mirror promote l");
    west.run("highwater acl remove early may read topic t; highwater acl add fresh may read topic t");
    east.run("highwater acl add uncopied may read topic t");
    let said = east.run(&format!("highwater mirror reverse l --source {}", west.bootstrap()));
    let acls = east.run("highwater acl list");
    assert!(!acls.contains("early") && ["late", "fresh", "uncopied"].iter().all(|it| acls.contains(it)), "{acls}");
    assert!(said.contains("has revoked 'early may read topic t'"), "{said}");
    assert_refused(&mirror(&east.cluster, &["verify", "l", "--wait", "1s"]), "uncopied may read topic t");
    west.run("highwater acl remove late may read topic t");
    assert!(east.wait_for("highwater mirror promote l").contains("User:uncopied on t"));
    assert!(!east.run("highwater acl list").contains("late"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn sites_that_mirror_each_other_say_so_and_keep_their_epochs() {
    let (east, west) = linked("mutual", [1, 3], &format!("{CREATE}; seq 10 | highwater produce t"));
    wait_records(&west, "t", 10);
    west.wait_whole();
    west.cluster.stop(1);
    west.wait_for("highwater mirror promote l");
    east.run(&format!("highwater mirror reverse l --source {}", west.bootstrap()));
    recover_from_first_node(&west);
    [&east, &west].into_iter().for_each(|site| wait_problem(site, "mirror each other"));
    east.run("highwater topic describe t | grep -w '20000.'");
    assert!(!west.wait_for("highwater mirror promote l").contains("neither takes writes"));
    west.run("seq 5 | highwater produce t");
    wait_records(&east, "t", 15);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_ring_of_three_sites_is_reported_and_one_promotion_ends_it() {
    let (east, west) = linked("ring", [1, 1], &format!("{CREATE}; seq 10 | highwater produce t"));
    wait_records(&west, "t", 10);
    let north = Site::start("ring-north", 1);
    create_link(&north.cluster, &west.bootstrap(), "l", ".*");
    wait_records(&north, "t", 10);
    let while_north_is_stopped = |script: &str| {
        north.cluster.stop(1);
        north.run(&format!("cd '{}'; {script}", north.cluster.dir.display()));
        north.cluster.start_node(1);
    };
    while_north_is_stopped("cp -a node-1 cold");

    // East can only become the mirror of its direct copy, so north first changes its source.
    north.wait_for("highwater mirror promote l");
    north.run(&format!("highwater mirror reverse direct --source {}", east.bootstrap()));
    north.wait_for("highwater mirror promote direct");
    east.run(&format!("highwater mirror reverse l --source {}", north.bootstrap()));
    // The old directory still mirrors west: east → west → north → east.
    while_north_is_stopped("rm -r node-1; mv cold node-1");
    let sites = [&east, &west, &north];
    sites.into_iter().for_each(|site| wait_problem(site, "around a ring of sites"));

    east.wait_for("highwater mirror promote l");
    east.run("echo 11 | highwater produce t");
    for site in sites {
        wait_records(site, "t", 11);
        assert_eq!(read(&site.cluster, "t"), read(&east.cluster, "t"));
    }
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_copy_notices_the_keys_that_its_source_has_lost_and_compacted_over() {
    let configs = "--config cleanup.policy=compact --config segment.ms=100 --config min.cleanable.dirty.ratio=0";
    let (east, west) = linked("lost-keys", [3, 1], &format!("{CREATE} {configs}"));
    east.wait_whole();
    east.cluster.stop(1);
    east.run("echo only:here | highwater produce t -k :");
    wait_records(&west, "t", 1);
    west.run("highwater mirror pause l");
    recover_from_first_node(&east);
    east.run("highwater cluster hold release --yes; echo key:first | highwater produce t -k :");
    east.wait_for(
        "echo key:later | highwater produce t -k :; highwater consume t --from-beginning --max 1 | grep later",
    );
    west.run("highwater mirror resume l");
    wait_problem(&west, "this may be their last copy");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_copied_schedule_repeats_the_deliveries_that_a_replica_of_its_target_has_missed() {
    let script = format!("{CREATE}; highwater topic create later --config highwater.schedule.target=t");
    let (east, west) = linked("copied-steps", [1, 3], &script);
    west.wait_for(
        "highwater topic config set t min.insync.replicas=1 unclean.leader.election.enable=true
        highwater topic reassign t -r 2,1",
    );
    west.wait_whole();
    west.cluster.stop(1);
    east.run("seq 10 | highwater produce later");
    wait_records(&east, "later", 0);
    // The entry of this delivery says that the others are settled.
    east.run("echo 11 | highwater produce later");
    wait_records(&west, "t", 11);
    east.run("highwater topic config set later highwater.schedule.paused=true");
    west.wait_for("highwater mirror promote l");
    west.run("echo 12 | highwater produce later");
    wait_records(&west, "t", 12);
    west.cluster.kill(2);
    west.cluster.start_node(1);
    let delivered = west.wait_for("highwater consume t --from-beginning --until-end | grep -B99 -w 12");
    assert_eq!(delivered.lines().count(), 12, "{delivered}");
    west.cluster.start_node(2);
    wait_records(&west, "later", 0);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn both_sites_name_the_way_back_from_a_drill() {
    let (east, west) = linked("drill", [1, 1], &format!("{CREATE}; seq 10 | highwater produce t"));
    wait_records(&west, "t", 10);
    west.run("highwater mirror failover l --yes; echo drill | highwater produce t");
    east.run("seq 5 | highwater produce t");
    for (here, other) in [(&east, &west), (&west, &east)] {
        let refused = mirror(&here.cluster, &["reverse", "l", "--source", &other.bootstrap()]);
        assert_refused(&refused, "create the link again");
    }
    west.run("highwater mirror delete l; highwater topic delete t --yes");
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    wait_records(&west, "t", 15);
    assert_eq!(read(&west.cluster, "t"), read(&east.cluster, "t"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_copy_keeps_its_retention_while_the_source_holds_its_deletions() {
    let (east, west) = linked("held-source", [3, 1], CREATE);
    east.wait_whole();
    east.cluster.stop(1);
    east.wait_for("highwater topic config set t retention.ms=-1");
    west.wait_for("highwater topic describe t | grep retention.ms=-1");
    recover_from_first_node(&east);
    assert!(copied_configs(&east, &west).contains("retention.ms=-1"));
    assert_refused(&mirror(&west.cluster, &["promote", "l"]), "on hold");
    east.run("highwater topic config set t retention.ms=-1");
    assert_refused(&mirror(&west.cluster, &["promote", "l"]), "on hold at the source");
    east.run("highwater cluster hold release --yes");
    west.wait_for("highwater mirror promote l");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_copy_that_is_created_during_a_hold_keeps_everything_until_the_release() {
    let (east, west) = (Site::start("held-new-east", 3), Site::start("held-new-west", 1));
    east.run("for t in t u; do highwater topic create $t --partitions 1 --config retention.ms=3600000; done");
    east.wait_whole();
    east.cluster.stop(1);
    recover_from_first_node(&east);
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    assert!(copied_configs(&east, &west).contains("retention.ms=-1"));
    assert_refused(&mirror(&west.cluster, &["promote", "l"]), "on hold at the source");
    west.run("highwater mirror failover l u --yes");
    east.run("highwater cluster hold release --yes");
    west.wait_for("highwater topic describe t | grep retention.ms=3600000");
    assert!(west.run("highwater topic describe u").contains("retention.ms=-1"));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn the_offsets_of_a_recreated_topic_do_not_reach_the_old_copy() {
    let fill = format!("{CREATE}; seq 30 | highwater produce t; highwater consume t --group g --from-beginning --max");
    let (east, west) = linked("recreated", [1, 1], &format!("{fill} 5"));
    wait_status(&west.cluster, "l", "the group is copied", |status| status["groups"][0]["state"] == "copied");
    east.run(&format!("highwater topic delete t --yes; {fill} 25"));
    wait_status(&west.cluster, "l", "the copy stops", |status| status["topics"][0]["state"] == "stopped");
    west.run("highwater mirror failover l --yes");
    assert_eq!(committed(&west.bootstrap(), "g", "t").map(|it| it.0), Some(5));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_cut_warns_once_of_a_group_and_not_of_a_healthy_mirror() {
    let each = |command: &str| format!("for t in t u; do {command}; done");
    let fill = each("seq 5 | highwater produce $t");
    let create = each("highwater topic create $t --partitions 1");
    let (east, west) = linked("quiet-cut", [1, 1], &format!("{create}; {fill}"));
    ["t", "u"].into_iter().for_each(|topic| wait_records(&west, topic, 5));
    west.run("highwater mirror failover l --yes; highwater topic create healthy --partitions 1");
    east.run(&format!("{fill}; {}", each("highwater consume $t --group g --from-beginning --max 10")));
    create_link(&east.cluster, &west.bootstrap(), "l", "healthy");
    east.wait_for("highwater topic describe healthy");
    let said = east.run("highwater mirror reverse l --topics '.*' --cut-tail");
    assert_eq!(said.matches("It is moved back").count(), 1, "{said}");
    assert!(said.contains("behind the cut in topics t and u") && !said.contains("Correct that"), "{said}");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_link_names_the_revoked_acls_that_a_drill_has_left() {
    let script = format!("{CREATE}; for user in early late anew; do highwater acl add $user may read topic t; done");
    let (east, west) = linked("drill-acls", [1, 1], &script);
    west.run("highwater mirror failover l --yes; highwater mirror delete l; highwater topic delete t --yes");
    west.run("highwater acl remove anew may read topic t");
    east.run("highwater acl remove early may read topic t");
    create_link(&west.cluster, &east.bootstrap(), "l", ".*");
    west.wait_for("highwater acl list | grep anew");
    east.run("for user in anew late; do highwater acl remove $user may read topic t; done");
    wait_problem(&west, "User:late on t, and 0 more");
    let said = west.wait_for("highwater mirror verify l");
    assert!(said.contains("'early may read topic t'") && said.contains("'late may read topic t'"), "{said}");
    assert!(!west.run("highwater acl list").contains("anew"));
    west.run("highwater acl remove late may read topic t");
    assert!(!west.wait_for("highwater mirror promote l").contains("User:late"));
}

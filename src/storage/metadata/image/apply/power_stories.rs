//! The cost of a power loss, told as scripts (replication.md, rule 9).

use super::world::{AFTER_KILL, AFTER_POWER_LOSS, Restart, World};
use crate::command::{ConfigResource, MetadataError};
use highwater_config::topic::{DURABILITY, PAGE_CACHE};

#[test]
fn power_loss_costs_what_was_only_in_the_page_cache() {
    // With synced acks the disk is trusted.
    let mut w = World::three();
    w.fences(&[1, 2]);
    w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");
    w.registers(1, AFTER_POWER_LOSS);
    w.unfences(1);
    w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");

    let mut w = World::three_with(&[("highwater.durability", "page-cache")]);
    w.fences(&[1, 2]);
    w.registers(1, AFTER_POWER_LOSS);
    w.expects("leader 3 · isr 3 · elr 2 · epochs 1/2");
    // A kill without a reboot leaves the page cache whole; so does a clean stop before the reboot.
    w.registers(2, AFTER_KILL);
    w.expects("leader 3 · isr 3 · elr 2 · epochs 1/2");
    w.registers(2, Restart { clean: true, boot: 5, ..AFTER_KILL });
    w.expects("leader 3 · isr 3 · elr 2 · epochs 1/2");
    w.registers(3, AFTER_POWER_LOSS);
    w.expects("leader - · isr - · elr 2 · epochs 2/3");
    w.unfences(2);
    w.expects("leader 2 · isr 2 · elr - · epochs 3/4");
}

#[test]
fn the_only_replica_of_a_page_cache_topic_goes_on_with_what_it_has() {
    let mut w = World::empty();
    w.registers(1, AFTER_KILL);
    w.unfences(1);
    w.creates("t", &[1], &[("highwater.durability", "page-cache")]);
    w.registers(1, AFTER_POWER_LOSS);
    w.unfences(1);
    w.expects("leader 1 · isr 1 · elr - · epochs 2/2");
}

/// The config changes by which a topic leaves page-cache mode.
fn ways_out() -> [(ConfigResource, Option<&'static str>); 2] {
    let topic = || ConfigResource::Topic("t".into());
    [(topic(), Some("sync")), (topic(), None)]
}

#[test]
fn a_replica_that_was_away_when_its_topic_left_page_cache_mode_is_not_eligible() {
    for (resource, value) in ways_out() {
        let mut w = World::three_with(&[(DURABILITY.name(), PAGE_CACHE)]);
        w.fences(&[1, 2]);
        w.expects("leader 3 · isr 3 · elr 1 2 · epochs 1/1");
        w.registers(1, AFTER_KILL);
        w.unfences(1);
        w.sets(resource, DURABILITY.name(), value);
        // A new epoch began. Records that a follower held before it heard of the change no longer count for the leader.
        w.expects("leader 3 · isr 3 · elr 1 · epochs 2/2");
        w.fences(&[3]);
        w.expects("leader 1 · isr 1 · elr 3 · epochs 3/3");
        w.fences(&[1]);
        // 2 lacks the records that were only in its page cache when it lost power.
        w.registers(2, AFTER_POWER_LOSS);
        w.unfences(2);
        w.expects("leader - · isr 1 · elr 3 · epochs 4/4");
    }
}

#[test]
fn a_topic_leaves_page_cache_mode_only_while_all_of_it_is_led() {
    for by_default in [false, true] {
        let topic = ConfigResource::Topic("t".into());
        let own: &[(&str, &str)] = if by_default { &[] } else { &[(DURABILITY.name(), PAGE_CACHE)] };
        let mut w = World::three_with(own);
        let resource = if by_default { ConfigResource::BrokerDefault } else { topic };
        w.sets(resource.clone(), DURABILITY.name(), Some(PAGE_CACHE));
        w.fences(&[1, 2, 3]);
        let refused = w.tries_to_set(resource.clone(), DURABILITY.name(), Some("sync"));
        assert!(matches!(&refused, Err(MetadataError::Invalid(why)) if why.contains("partition 0 has no leader")));
        w.sets(resource.clone(), "retention.ms", Some("1"));
        // The last replica lost power, so it is out, as before.
        w.registers(3, AFTER_POWER_LOSS);
        w.unfences(3);
        w.registers(2, AFTER_KILL);
        w.unfences(2);
        w.expects("leader 2 · isr 2 · elr 1 · epochs 2/3");
        w.sets(resource, DURABILITY.name(), Some("sync"));
        w.expects("leader 2 · isr 2 · elr - · epochs 3/4");
    }
}

//! Golden scripts of one streams group, and random scripts that check its invariants. `commands` lists the events.

use crate::golden_scripts::{ScriptWorld, assert_all_play_as_written, play};
use proptest::prelude::*;
use world::World;

mod commands;
mod show;
mod world;

impl ScriptWorld for World {
    fn new() -> World {
        World::new()
    }

    fn act(&mut self, words: &[&str]) -> Vec<String> {
        World::act(self, words)
    }

    fn check(&self) -> Result<(), String> {
        World::check(self)
    }
}

#[test]
fn every_script_plays_as_written() {
    assert_all_play_as_written::<World>("streams/golden");
}

fn event() -> impl Strategy<Value = String> {
    let of_member = prop::sample::select(vec!["goes on", "goes on", "goes on", "beats", "misses", "leaves"]);
    let of_world = prop::sample::select(vec![
        "hold",
        "lands",
        "lands all",
        "write fails",
        "write is lost",
        "tears with m1 m3",
        "tears with m2 m4",
        "coordinator moves",
        "after 500",
        "topic a 7",
        "topic a 3",
        "group sets streams.num.standby.replicas 2",
        "group sets streams.num.standby.replicas 1",
    ]);
    prop_oneof![
        3 => (1..6u8, of_member).prop_map(|(member, event)| format!("m{member} {event}")),
        1 => of_world.prop_map(str::to_string),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_task_runs_twice_and_every_group_settles(events in prop::collection::vec(event(), 0..120)) {
        let start = "topic a 4\ntopic r 2\ntopic c 2\ntopology 0:a>r 1:r+c\ngroup sets streams.num.standby.replicas 1";
        let members = "m1 joins p1\nm2 joins p1\nm3 joins p2\nm4 joins p2\nm5 joins p3";
        let played = play::<World>(&format!("{start}\n{members}\n{}\nlands all\nsettles", events.join("\n")));
        prop_assert!(!played.contains("BROKEN"), "{played}");
    }
}

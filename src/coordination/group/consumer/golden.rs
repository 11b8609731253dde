//! Golden scripts of one group of the consumer protocol. Each script is a file in `golden/`.

use crate::golden_scripts::{ScriptWorld, assert_all_play_as_written};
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
    assert_all_play_as_written::<World>("consumer/golden");
}

//! The coordinator dies after every step: before and after each append, each commit of a record, and each marker.

use super::world::World;
use std::collections::BTreeSet;

/// `P` is the producer's latest id and epoch. Each transaction has partitions of its own.
const STORY: [&str; 15] = [
    "add P 0",
    "add P 1",
    "commit P",
    "add P 2,3",
    "abort P",
    "init P",
    "add P 4,5",
    "wait 1001",
    "init P",
    "add P 6,7",
    "init",
    "add P 8",
    "init P",
    "add P 9",
    "commit P",
];
const COMMITTED: [i32; 3] = [0, 1, 9];

#[tokio::test]
async fn every_transaction_ends_as_its_producer_was_told_wherever_the_coordinator_dies() {
    // From these epochs, a commit, an abort, a new epoch, a timeout and a new producer each meet the last epoch.
    for epoch in 32_763..=32_766 {
        for (is_old, death) in [(false, "die"), (false, "die keeping"), (true, "die"), (true, "die keeping")] {
            let mut step = 1;
            while play(epoch, is_old, death, step).await {
                step += 1;
            }
            assert!(step > 50, "the story has only {step} steps");
        }
    }
}

/// Plays the story with a producer that repeats an unanswered request. Returns whether the coordinator died.
async fn play(epoch: i16, is_old: bool, death: &str, step: usize) -> bool {
    let (mut world, mut producer, mut has_died) = (World::empty(), format!("1/{epoch}"), false);
    let mut history = world.act(&format!("given {producer}")).await;
    world.outside.lock().steps_max = Some(step);
    for line in STORY {
        let is_end = line.starts_with("commit") || line.starts_with("abort");
        let line = line.replace('P', &producer) + if is_old && is_end { " old" } else { "" };
        let answer = |output: &[String]| output.iter().find_map(|it| Some(it.strip_prefix(&line)?[2..].to_string()));
        let mut output = world.act(&line).await;
        if world.outside.lock().is_dead() {
            has_died = true;
            output.push(format!("({death} after step {step})"));
            output.extend(world.act(death).await);
            if answer(&output).is_none() {
                output.extend(world.act(&line).await);
            }
        }
        history.extend(output.clone());
        match answer(&output) {
            Some(next) if next.contains('/') && !next.ends_with("/32767") => producer = next,
            answer => assert!(answer.as_deref() == Some("ok") || line.starts_with("wait"), "{line}: {history:#?}"),
        }
    }
    for partition in 0..10 {
        let prefix = format!("marker in {partition}: ");
        let markers: BTreeSet<&str> = history.iter().filter_map(|line| line.strip_prefix(&prefix)).collect();
        let commits: Vec<bool> = markers.iter().map(|marker| marker.starts_with("commit")).collect();
        assert_eq!(commits, [COMMITTED.contains(&partition)], "partition {partition}: {history:#?}");
    }
    has_died
}

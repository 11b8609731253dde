use super::*;
use std::ops::Range;

const INTERVAL_US: u64 = 1_000;

/// The load of one window. Each flush has one record.
#[derive(Clone, Copy)]
struct Load {
    commits: u64,
    flushes_each: u64,
    took_us: u64,
}

const CROWDED: Load = Load { commits: 500, flushes_each: 2, took_us: 300 };
const HALVED: Load = Load { commits: 250, ..CROWDED };

/// Plays the windows, each with the load for a free or for a paced journal. Returns those that were paced.
fn play(pace: &mut CommitPace, windows: Range<u64>, free: Load, paced: Load) -> Vec<u64> {
    let mut commit = |window: u64, index: u64, Load { commits, flushes_each, took_us }| {
        let began_us = window * WINDOW_US + index * WINDOW_US / commits;
        pace.pause_after(Commit {
            began_us,
            ended_us: began_us + took_us,
            flushes: flushes_each,
            records: flushes_each,
        })
    };
    let is_paced = |window: &u64| {
        let is_paced = !commit(*window, 0, free).is_zero();
        let load = if is_paced { paced } else { free };
        (1..load.commits).for_each(|index| _ = commit(*window, index, load));
        is_paced
    };
    windows.filter(is_paced).collect()
}

#[test]
fn a_steady_crowd_is_paced_except_while_its_rate_is_measured() {
    let paced = play(&mut CommitPace::new(INTERVAL_US), 0..200, CROWDED, Load { flushes_each: 4, ..HALVED });
    assert_eq!(paced, (2..127).chain(128..200).collect::<Vec<_>>());
}

#[test]
fn producers_that_wait_for_their_answers_are_paced_ever_more_rarely() {
    let mut pace = CommitPace::new(INTERVAL_US);
    assert_eq!(play(&mut pace, 0..400, CROWDED, HALVED), [2, 4, 8, 16, 32, 64, 128, 256, 384]);
    assert_eq!(play(&mut pace, 401..404, CROWDED, CROWDED), [402, 403], "a load after a break starts anew");
}

#[test]
fn other_loads_never_wait() {
    for (case, interval_us, load) in [
        ("turned off", 0, CROWDED),
        ("one log at a time", INTERVAL_US, Load { flushes_each: 1, ..CROWDED }),
        ("a fast disk", INTERVAL_US, Load { took_us: 50, ..CROWDED }),
        ("a slow disk", INTERVAL_US, Load { commits: 200, flushes_each: 9, took_us: 1_200 }),
        ("few records", INTERVAL_US, Load { commits: 125, took_us: 600, ..CROWDED }),
    ] {
        assert!(play(&mut CommitPace::new(interval_us), 0..10, load, load).is_empty(), "{case}");
    }
}

#[test]
fn the_pacing_outlasts_a_stall_but_not_a_lower_rate() {
    let mut pace = CommitPace::new(INTERVAL_US);
    play(&mut pace, 0..100, CROWDED, CROWDED);
    assert_eq!(play(&mut pace, 100..104, CROWDED, HALVED), [100, 101, 102]);
}

#[test]
fn a_pause_ends_with_the_interval_even_if_the_clock_is_set() {
    let mut pace = CommitPace::new(INTERVAL_US);
    play(&mut pace, 0..4, CROWDED, CROWDED);
    let mut pause_us =
        |began_us, ended_us| pace.pause_after(Commit { began_us, ended_us, flushes: 2, records: 2 }).as_micros();
    assert_eq!(pause_us(1_000_100, 1_000_400), 600);
    assert_eq!(pause_us(1_001_900, 1_002_200), 0);
    assert_eq!(pause_us(1_003_000, 5), 1_000);
    assert_eq!(pause_us(1_005, 1_300), 0);
}

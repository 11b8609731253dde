//! Which followers join and leave the ISR, and how proposals end.

use super::*;

#[test]
fn joining_needs_the_high_watermark_and_the_epochs_start() {
    play(
        "isr 1,2 min 2 end 10 hw 5
         fetch 3 5
         fetch 3 9
         fetch 2 10     -> hw 10
         inactive 3
         fetch 3 10
         tick
         active 3
         fetch 3 10 99
         fetch 3 10     -> propose 1,2,3",
    );
}

#[test]
fn a_silent_follower_leaves_after_the_lag_time() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 4
         flush
         fetch 2 4
         wait 1900
         fetch 2 4
         tick
         wait 200
         fetch 2 4
         tick           -> propose 1,2
         tick
         answer accepted
         image 1,2      -> hw 4 ack 4",
    );
}

#[test]
fn an_idle_follower_in_a_fetch_session_stays() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         wait 60000
         seen 2
         seen 3
         tick
         produce 1
         tick
         wait 1000
         seen 2
         seen 3
         tick
         fetch 2 1
         wait 1100
         seen 2
         seen 3
         tick           -> propose 1,2",
    );
}

#[test]
fn a_follower_that_keeps_pace_stays_though_it_never_reaches_the_end() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 10
         wait 900
         fetch 2 10
         fetch 3 10
         produce 10
         wait 900
         fetch 2 20
         fetch 3 10
         produce 10
         wait 900
         fetch 2 30
         fetch 3 20
         tick
         produce 10
         wait 900
         fetch 2 40
         fetch 3 21
         tick
         wait 900
         fetch 2 40
         fetch 3 22
         tick           -> propose 1,2",
    );
}

#[test]
fn advancing_followers_stay_if_the_minimum_needs_them() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 100
         flush
         wait 1500
         fetch 2 10
         fetch 3 11     -> hw 10
         wait 1500
         fetch 2 20     -> hw 11
         fetch 3 11
         tick           -> propose 1,2
         answer accepted
         image 1,2      -> hw 20
         wait 9000
         fetch 2 21     -> hw 21
         tick
         wait 9000
         fetch 2 22     -> hw 22
         tick
         wait 9900
         tick
         wait 200
         tick           -> propose 1
         answer accepted
         image 1        -> below-min fail 100",
    );
}

#[test]
fn both_followers_never_leave_at_once_for_a_long_sync() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 100
         flush
         wait 10
         fetch 3 1
         wait 2100
         tick           -> propose 1,3
         answer accepted
         image 1,3      -> hw 1
         tick
         fetch 3 100    -> hw 100 ack 100",
    );
}

#[test]
fn a_returning_follower_joins_only_after_fetching_most_of_the_log() {
    play(
        "isr 1 min 2 end 0 hw 0
         fetch 2 0      -> propose 1,2
         answer refused
         wait 100
         inactive 2
         produce 1 of 300000
         produce 1 of 60000
         flush
         pace           -> Good
         active 2
         fetch 2 0
         fetch 2 1      -> propose 1,2
         wait 1100
         pace           -> Behind
         fetch 2 2
         pace           -> Good",
    );
}

#[test]
fn a_follower_that_never_tells_of_the_new_log_start_counts_after_a_while() {
    let mut scene = Scene::begin(&"isr 1,3 min 1 end 5 hw 5".split(' ').collect::<Vec<_>>());
    let mut counts = |broker, log_start, after| {
        let fetch = FollowerFetch {
            broker: BrokerId(broker),
            // The follower starts again after seven seconds.
            broker_epoch: BrokerEpoch(if after < 7_000 { 100 } else { 101 }),
            end: Offset(5),
            log_start: Offset(log_start),
            clean_end: Offset::ZERO,
        };
        scene.leader.counts(&fetch, Offset(3), scene.now + Duration::from_millis(after))
    };
    assert!(counts(3, 0, 0), "it is in sync");
    assert_eq!(
        [(0, 0), (0, 2_999), (3, 2_999), (2, 3_500), (2, 6_500)].map(|(start, at)| counts(2, start, at)),
        [false, false, true, false, true]
    );
    assert_eq!([7_000, 10_000].map(|at| counts(2, 2, at)), [false, true]);
}

#[test]
fn a_refused_proposal_pauses_and_an_unanswered_one_is_sent_again() {
    play(
        "isr 1,2 min 1 end 0 hw 0
         fetch 2 0
         fetch 3 0        -> propose 1,2,3
         answer refused
         fetch 3 0
         wait 100
         fetch 3 0        -> propose 1,2,3
         answer unknown
         fetch 3 0
         produce 1
         flush
         fetch 2 1
         tick             -> propose 1,2,3
         answer refused
         tick             -> propose 1,2
         answer accepted
         tick
         image 1,2        -> hw 1 ack 1",
    );
}

#[test]
fn a_stale_proposal_waits_for_the_image() {
    play(
        "isr 1,2 min 1 end 0 hw 0
         fetch 2 0
         fetch 3 0       -> propose 1,2,3
         answer stale
         tick
         fetch 3 0
         image 1,2
         fetch 3 0       -> propose 1,2,3",
    );
}

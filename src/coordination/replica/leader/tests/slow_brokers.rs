//! Rule 24: the timing of followers, and the ISR beside a broker that the controller has found slow.

use super::play;

/// Broker 3 is slow, and has left the ISR although it has all records.
fn without_three(min_isr: usize, script: &str) {
    play(&format!(
        "isr 1,2,3 min {min_isr} end 10 hw 10
        fetch 2 10
        fetch 3 10
        slow 3
        tick -> propose 1,2
        image 1,2
        fetch 3 10
        tick
        {script}"
    ));
}

#[test]
fn a_slow_broker_delays_no_ack_and_returns_when_it_is_well() {
    without_three(
        2,
        "produce 1
        flush
        fetch 2 11 -> hw 11 ack 11
        fetch 3 11
        slow
        tick -> propose 1,2,3",
    );
}

#[test]
fn a_slow_broker_stays_if_the_minimum_or_a_second_copy_needs_it() {
    for (isr, min_isr, slow) in [("1,2,3", 3, "3"), ("1,3", 1, "3"), ("1,2,3", 1, "2,3"), ("1,2,3", 2, "1,3")] {
        play(&format!("isr {isr} min {min_isr} end 10 hw 10 \n fetch 3 10 \n slow {slow} \n tick"));
    }
}

#[test]
fn a_slow_broker_returns_at_once_when_another_is_fenced_or_about_to_stop() {
    without_three(2, "inactive 2 \n image 1 -> below-min \n tick -> propose 1,3");
    without_three(1, "inactive 2 \n image 1 \n fetch 3 10 -> propose 1,3");
    for stopping in [1, 2] {
        without_three(2, &format!("inactive {stopping} \n fetch 3 10 -> propose 1,2,3 \n image 1,2,3 \n tick"));
    }
}

#[test]
fn a_slow_broker_takes_the_place_of_a_follower_that_lags() {
    without_three(
        2,
        "produce 1
        flush
        wait 2001
        fetch 3 11 -> propose 1,3
        image 1,3 -> hw 11 ack 11
        tick",
    );
}

#[test]
fn the_high_watermark_waits_once_for_a_follower_that_always_trails_it() {
    let trailing = "isr 1,2 min 2 end 10 hw 10
        produce 1
        flush
        fetch 2 11 -> hw 11 ack 11
        fetch 3 10
        produce 2
        flush
        fetch 2 13 -> hw 13 ack 13
        produce 1
        flush
        fetch 2 14 -> hw 14 ack 14
        wait 100
        fetch 3 13
        produce 1
        produce 1
        flush
        fetch 2 16 -> hw 16 ack 15 ack 16
        wait 250
        fetch 3 15
        produce 1
        flush
        fetch 2 17";
    play(&format!("{trailing} \n fetch 3 16 -> propose 1,2,3 \n fetch 3 17 -> hw 17 ack 17"));
    play(&format!(
        "{trailing}
        wait 549
        tick
        wait 1
        tick -> hw 17 ack 17"
    ));
}

#[test]
fn followers_are_compared_in_the_isr_and_while_they_are_slow() {
    let round = |end| format!("produce 1 \n wait 2 \n fetch 2 {end} \n wait 298 \n fetch 3 {end}");
    play(&format!(
        "isr 1,2,3 min 2 end 10 hw 10
        {}
        timings
        {}
        timings -> 2: 2/300, 3: 300/2
        timings
        slow 3
        image 1,2
        {}
        timings -> 2: 2/300, 3: 300/2
        slow
        inactive 3
        {}
        timings -> 3 catches up",
        round(11),
        round(12),
        round(13),
        round(14)
    ));
}

#[test]
fn a_slow_broker_that_falls_far_behind_is_timed_at_each_step() {
    without_three(
        2,
        "produce 5
        wait 2
        fetch 2 15
        timings -> 2: 2/2
        wait 498
        fetch 3 11
        timings -> 3: 500/2
        wait 500
        timings
        fetch 3 12
        timings -> 3: 1000/2",
    );
}

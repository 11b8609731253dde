//! How the high watermark rises, and which replies it releases.

use super::play;

#[test]
fn the_high_watermark_is_the_lowest_durable_end_in_the_isr() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 10
         fetch 2 10
         fetch 3 10
         flush      -> hw 10 ack 10
         produce 5
         flush
         fetch 3 15
         fetch 2 12 -> hw 12
         fetch 2 15 -> hw 15 ack 15",
    );
}

#[test]
fn a_new_leader_waits_for_all_to_report_in_its_epoch() {
    play(
        "isr 1,2,3 min 2 end 10 hw 7
         fetch 2 10
         fetch 3 8  -> hw 8
         fetch 3 10 -> hw 10",
    );
}

#[test]
fn a_lone_leader_acknowledges_if_the_minimum_is_one() {
    play(
        "isr 1 min 1 end 0 hw 0
         produce 3
         flush      -> hw 3 ack 3",
    );
}

#[test]
fn below_the_minimum_the_high_watermark_stops_and_parked_replies_fail() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         produce 3
         flush
         fetch 2 3
         image 1      -> below-min fail 3
         fetch 2 3    -> propose 1,2
         answer accepted
         fetch 2 3
         image 1,2    -> hw 3",
    );
}

#[test]
fn a_pending_member_holds_the_high_watermark_but_does_not_count_for_the_minimum() {
    play(
        "isr 1,2 min 2 end 10 hw 10
         fetch 2 10
         fetch 3 9
         fetch 3 10     -> propose 1,2,3
         produce 1
         flush
         fetch 2 11
         answer accepted
         fetch 3 11     -> hw 11 ack 11
         image 1,2,3",
    );
}

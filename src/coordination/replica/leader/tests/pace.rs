//! When producers must wait.

use super::play;

#[test]
fn producers_wait_for_the_slowest_in_sync() {
    play(
        "isr 1,2,3 min 2 end 0 hw 0
         fetch 2 0
         fetch 3 0
         produce 60 of 1024
         pace           -> Good
         produce 5 of 1024
         pace           -> Behind
         flush
         fetch 2 65
         pace           -> Behind
         fetch 3 60     -> hw 60 ack 60
         pace           -> Good
         wait 1100
         pace           -> Behind
         image 1,2      -> hw 65 ack 65
         pace           -> Good
         produce 130 of 1024
         pace           -> TooFarBehind
         flush
         pace           -> TooFarBehind
         image 1        -> below-min fail 195
         pace           -> Good",
    );
}

#[test]
fn producers_do_not_outrun_followers_that_are_needed_for_the_minimum() {
    let appends = "produce 10 of 1024\n".repeat(10);
    play(&format!(
        "isr 1 min 2 end 0 hw 0
         {appends}flush
         fetch 2 1
         pace           -> Good
         wait 1900
         produce 20 of 1024
         flush
         fetch 2 15
         pace           -> Good
         wait 200
         pace           -> Behind
         fetch 2 40
         pace           -> Behind
         fetch 2 41
         pace           -> Good
         wait 9000
         produce 20 of 1024
         flush
         fetch 2 45
         pace           -> Behind
         wait 1900
         produce 10 of 1024
         fetch 2 50
         pace           -> Behind
         fetch 2 90     -> propose 1,2
         pace           -> Good"
    ));
}

use super::*;
use crate::leader::ack_timer::Delays;
use Lateness::*;
use highwater_platform::clock;

const DELAY_MIN: Duration = Duration::from_millis(25);

/// One window of a leader with the followers 2 and 3. Times are in milliseconds.
#[derive(Clone, Copy, Default)]
struct Scene {
    /// The delays of both followers. Without them the window has no acknowledgements.
    delays: Option<(u64, u64)>,
    /// The distance of follower 3.
    round_trip: u64,
    bytes: u64,
    is_catching_up: bool,
    has_slow_peers: bool,
}

fn delays(of_two: u64, of_three: u64) -> Scene {
    Scene { delays: Some((of_two, of_three)), ..Scene::default() }
}

/// Plays 60 windows. Returns those in which the lateness of follower 3 changed.
fn changes(scene: impl Fn(u32) -> Scene) -> Vec<(u32, Lateness)> {
    let (mut judge, start, ms) = (DelayJudge::default(), clock::now(), Duration::from_millis);
    let mut found = Vec::from_iter((0..60).map(|number| {
        let (Scene { delays, round_trip, bytes, is_catching_up, has_slow_peers }, now) =
            (scene(number), start + number * WINDOW);
        let timings = |own, peers| {
            let own = Delays::of(ms(own));
            Timings { own, peers: own.with_value(ms(peers)), appended_bytes: bytes, is_catching_up, has_slow_peers }
        };
        let both = delays.map(|(two, three)| [(BrokerId(2), timings(two, three)), (BrokerId(3), timings(three, two))]);
        judge.close_window(both.into_iter().flatten().collect(), WINDOW, now);
        let report = judge.report(DELAY_MIN);
        for broker in judge.take_due_pings(DELAY_MIN, now) {
            judge.note_distance(broker, now, ms(if broker == BrokerId(3) { round_trip } else { 0 }));
        }
        (number, report.iter().find(|it| it.broker == BrokerId(3)).map_or(Unknown, |it| it.lateness))
    }));
    found.dedup_by_key(|(_, lateness)| *lateness);
    found
}

fn is_ever_late(scene: impl Fn(u32) -> Scene) -> bool {
    changes(scene).iter().any(|(_, lateness)| matches!(lateness, Late | VeryLate))
}

#[test]
fn a_follower_is_late_after_five_windows_and_prompt_again_after_as_many() {
    let found = changes(|at| delays(2, if (10..30).contains(&at) { 280 } else { 2 }));
    assert_eq!(found, [(0, Prompt), (12, OftenLate), (14, VeryLate), (32, OftenLate), (34, Prompt)]);
    assert_eq!(changes(|_| delays(2, 40)).last(), Some(&(4, Late)));
}

#[test]
fn short_delays_and_those_of_all_followers_are_prompt() {
    for (two, three) in [(1, 24), (300, 300), (100, 390), (300, 2)] {
        assert_eq!(changes(|_| delays(two, three)), [(0, Prompt)], "{two} ms and {three} ms");
    }
}

#[test]
fn a_single_stall_is_not_late_but_repeated_ones_are() {
    assert!(!is_ever_late(|at| match at {
        10..20 => Scene::default(),
        20 => delays(2, 5_000),
        21 => delays(2, 100),
        _ => delays(2, 2),
    }));
    let stalls = changes(|at| if at % 3 == 2 { delays(2, 1_400) } else { Scene::default() });
    assert_eq!(stalls.last(), Some(&(5, VeryLate)));
}

#[test]
fn thin_traffic_is_judged_more_slowly_and_very_thin_traffic_never() {
    let every = |windows| move |at| if at % windows == 0 { delays(2, 200) } else { Scene::default() };
    assert_eq!(changes(every(2)).last(), Some(&(8, VeryLate)));
    assert!(!is_ever_late(every(6)));
}

#[test]
fn distance_excuses_its_own_delay_and_no_more() {
    let distant = |round_trip, delay| Scene { round_trip, ..delays(1, delay) };
    for round_trip in [30, 80, 250] {
        assert!(!is_ever_late(|_| distant(round_trip, 2 * round_trip + 10)), "{round_trip} ms");
    }
    assert!(!is_ever_late(|at| if (10..30).contains(&at) { distant(80, 170) } else { delays(1, 1) }), "a new route");
    assert!(is_ever_late(|at| distant(80, if at < 30 { 170 } else { 560 })), "a slow disk there");
    assert!(is_ever_late(|_| distant(400, 800)), "no site is that far away");
    let busy = changes(|_| Scene { bytes: 1 << 20, ..distant(80, 700) });
    assert_eq!(busy, [(0, Prompt), (2, Distant)]);
}

#[test]
fn a_follower_that_catches_up_is_not_late() {
    let found = changes(|at| Scene { is_catching_up: at < 30, ..delays(2, if at < 30 { 200 } else { 2 }) });
    assert_eq!(found, [(0, CatchingUp), (35, Prompt)]);
}

#[test]
fn a_leader_whose_followers_are_late_in_turn_blames_neither() {
    assert!(!is_ever_late(|at| if at % 12 < 3 { delays(200, 1) } else { delays(1, 200) }));
}

#[test]
fn a_follower_is_not_prompt_just_because_it_is_no_later_than_a_slow_broker() {
    let beside_slow = |delay| changes(|_| Scene { has_slow_peers: true, ..delays(200, delay) });
    assert_eq!(beside_slow(150), [(0, Unknown)]);
    assert_eq!(beside_slow(2), [(0, Prompt)]);
}

#[test]
fn a_comparison_with_a_sound_follower_displaces_those_with_slow_ones() {
    let beside = |peers, has_slow_peers| {
        let own = Delays::of(Duration::from_millis(150));
        Timings { own, peers: own.with_value(Duration::from_millis(peers)), has_slow_peers, ..Timings::default() }
    };
    let (sound, slow, untimed) = (beside(2, false), beside(200, true), Timings::default());
    for (parts, expected) in [([sound, slow], sound), ([slow, sound], sound), ([slow, untimed], slow)] {
        let mut sum = Timings::default();
        parts.into_iter().for_each(|part| sum.add(part));
        assert_eq!(sum, expected);
    }
}

use super::*;
use crate::testing::image_with;
use Lateness::*;
use highwater_platform::clock;

struct Scene {
    slow: SlowBrokers,
    image: Image,
    slow_disks: Vec<BrokerId>,
    now: Instant,
}

impl Scene {
    fn of(brokers: i32) -> Scene {
        let (now, image) = (clock::now(), image_with(&Vec::from_iter(1..=brokers)));
        let mut scene = Scene { slow: SlowBrokers::new(now), image, slow_disks: Vec::new(), now };
        (1..=brokers).for_each(|broker| _ = scene.sees(broker, &[]));
        scene
    }

    fn reports(&mut self, broker: i32, report: DelayReport) -> &mut Scene {
        self.slow.note_report(BrokerId(broker), self.image.brokers[&BrokerId(broker)].epoch, report);
        self
    }

    fn pauses(&mut self, broker: i32, pauses: Pauses) -> &mut Scene {
        self.reports(broker, DelayReport { pauses, ..DelayReport::default() })
    }

    fn misses(&mut self, broker: i32, leaders: &[i32]) -> &mut Scene {
        let unreached = leaders.iter().copied().map(BrokerId).collect();
        self.reports(broker, DelayReport { unreached, ..DelayReport::default() })
    }

    fn sees(&mut self, leader: i32, followers: &[(i32, Lateness)]) -> &mut Scene {
        self.reports(leader, seeing(followers, 0))
    }

    /// Judges ten times a second. Returns the slow brokers at the end.
    fn after(&mut self, seconds: u32) -> Vec<i32> {
        for _ in 0..10 * seconds {
            self.now += Duration::from_millis(100);
            self.slow.judge(&self.image, &self.slow_disks, self.now);
        }
        self.slow.verdicts().map(|slow| slow.broker.0).collect()
    }
}

fn seeing(followers: &[(i32, Lateness)], bytes_per_second: u64) -> DelayReport {
    let (delay, peers_delay) = (Duration::from_millis(200), Duration::from_millis(2));
    let of_follower = |&(broker, lateness): &(i32, Lateness)| FollowerDelay {
        broker: BrokerId(broker),
        lateness,
        delay,
        peers_delay,
        bytes_per_second,
    };
    DelayReport { followers: followers.iter().map(of_follower).collect(), ..DelayReport::default() }
}

const NOBODY: [i32; 0] = [];

#[test]
fn each_relapse_doubles_the_time_for_which_a_broker_must_be_well() {
    let mut scene = Scene::of(3);
    assert_eq!(scene.sees(1, &[(3, OftenLate)]).after(60), NOBODY);
    for recovery in [10, 20, 40] {
        assert_eq!(scene.sees(1, &[(3, Late)]).after(1), [3]);
        assert_eq!(scene.sees(1, &[(3, OftenLate)]).after(100), [3]);
        assert_eq!(scene.sees(1, &[(3, Prompt)]).after(recovery - 1), [3]);
        assert_eq!(scene.after(1), NOBODY);
    }
    scene.after(1_800);
    assert_eq!(scene.sees(1, &[(3, Late)]).after(1), [3]);
    assert_eq!(scene.sees(1, &[]).after(10), NOBODY, "the relapses are forgotten");
}

#[test]
fn a_broker_is_blamed_if_two_sound_brokers_cannot_call_it() {
    assert_eq!(Scene::of(3).misses(1, &[3]).misses(2, &[3]).after(1), [3]);
    assert_eq!(Scene::of(3).misses(1, &[3]).misses(2, &[3]).misses(3, &[1, 2]).after(1), [3]);
    assert_eq!(Scene::of(3).misses(1, &[2, 3]).after(60), NOBODY);
    assert_eq!(Scene::of(3).misses(1, &[2, 3]).misses(2, &[1, 3]).misses(3, &[1, 2]).after(60), NOBODY);
    let mut two_left = Scene::of(3);
    two_left.image.brokers.get_mut(&BrokerId(2)).unwrap().fenced = true;
    assert_eq!(two_left.misses(1, &[3]).after(1), [3]);
}

#[test]
fn a_pausing_broker_is_slow_only_while_most_others_are_not() {
    assert_eq!(Scene::of(3).pauses(3, Pauses::Constant).after(1), [3]);
    assert_eq!(Scene::of(3).pauses(3, Pauses::Frequent).after(60), NOBODY);
    assert_eq!(Scene::of(3).pauses(3, Pauses::Constant).pauses(2, Pauses::Frequent).after(60), NOBODY);
    assert_eq!(Scene::of(2).pauses(2, Pauses::Constant).after(60), NOBODY);
    assert_eq!(Scene::of(5).pauses(3, Pauses::Constant).pauses(4, Pauses::Constant).after(1), [3, 4]);
    let mut scene = Scene::of(3);
    assert_eq!(scene.pauses(3, Pauses::Constant).after(1), [3]);
    scene.image.brokers.get_mut(&BrokerId(1)).unwrap().fenced = true;
    assert_eq!(scene.after(60), [3], "the death of another broker changes nothing");
    assert_eq!(scene.pauses(2, Pauses::Frequent).after(60), [3]);
    assert_eq!(scene.pauses(2, Pauses::Constant).after(10), NOBODY);
}

#[test]
fn a_slow_leader_and_a_lone_witness_blame_nobody() {
    let pausing = DelayReport { pauses: Pauses::Frequent, ..seeing(&[(2, VeryLate)], 0) };
    assert_eq!(Scene::of(3).reports(3, pausing).after(60), NOBODY);
    assert_eq!(Scene::of(5).sees(1, &[(3, Late)]).sees(2, &[(3, Late)]).sees(3, &[(1, Late)]).after(60), [3]);
    assert_eq!(Scene::of(5).sees(1, &[(3, Late)]).sees(2, &[(3, Prompt)]).sees(4, &[(3, Prompt)]).after(60), NOBODY);
    assert_eq!(Scene::of(5).sees(1, &[(3, Late)]).sees(3, &[(1, Late)]).after(60).len(), 1, "one bad link");
}

#[test]
fn load_distance_and_catching_up_excuse_a_late_follower() {
    let busy = |lateness| Scene::of(3).sees(1, &[(3, lateness)]).reports(2, seeing(&[(3, Unknown)], 8 << 20)).after(9);
    assert_eq!((busy(Late), busy(VeryLate)), (vec![], vec![3]));
    assert_eq!(Scene::of(3).sees(1, &[(3, VeryLate)]).sees(2, &[(3, CatchingUp)]).after(60), NOBODY);
    let mut scene = Scene::of(3);
    assert_eq!(scene.sees(1, &[(3, VeryLate)]).sees(2, &[(3, Distant)]).after(60), NOBODY);
    scene.slow_disks.push(BrokerId(3));
    assert_eq!(scene.after(1), [3]);
}

#[test]
fn the_canary_decides_only_where_no_leader_can_time_a_broker() {
    let with_slow_disk = |seen: &[(i32, Lateness)]| {
        let mut scene = Scene::of(3);
        scene.slow_disks.push(BrokerId(3));
        scene.sees(1, seen).after(60)
    };
    assert_eq!([with_slow_disk(&[]), with_slow_disk(&[(3, Unknown)])], [[3], [3]]);
    assert_eq!(with_slow_disk(&[(3, Prompt)]), NOBODY);
}

#[test]
fn catching_up_is_no_excuse_for_a_slow_disk() {
    for by_other_leader in [CatchingUp, Late] {
        let mut scene = Scene::of(3);
        assert_eq!(scene.sees(1, &[(3, CatchingUp)]).sees(2, &[(3, by_other_leader)]).after(60), NOBODY);
        scene.slow_disks.push(BrokerId(3));
        assert_eq!(scene.after(1), [3], "{by_other_leader:?}");
    }
}

#[test]
fn a_slow_disk_upholds_a_verdict_while_the_other_follower_is_down() {
    let mut scene = Scene::of(3);
    assert_eq!(scene.sees(1, &[(3, Late)]).after(1), [3]);
    scene.slow_disks.push(BrokerId(3));
    scene.image.brokers.get_mut(&BrokerId(2)).unwrap().fenced = true;
    assert_eq!(scene.sees(1, &[]).after(60), [3]);
    scene.slow_disks.clear();
    assert_eq!(scene.after(10), NOBODY);
}

#[test]
fn a_second_of_three_brokers_is_slow_only_in_place_of_one_that_is_well_again() {
    let mut scene = Scene::of(3);
    for _ in 0..3 {
        scene.sees(1, &[]).after(60);
        assert_eq!(scene.sees(1, &[(3, Late)]).after(1), [3]);
    }
    assert_eq!(scene.sees(1, &[(2, Late), (3, OftenLate)]).after(60), [3]);
    assert_eq!(scene.sees(1, &[(2, Late), (3, Prompt)]).after(11), [2]);
}

#[test]
fn a_restart_and_the_config_end_a_verdict_at_once() {
    let mut scene = Scene::of(3);
    assert_eq!(scene.pauses(3, Pauses::Constant).after(1), [3]);
    scene.image.brokers.get_mut(&BrokerId(3)).unwrap().epoch = BrokerEpoch(99);
    assert_eq!(scene.after(1), NOBODY);
    assert_eq!(scene.sees(1, &[(3, Late)]).after(1), [3]);
    assert_eq!(scene.slow.unfit_to_lead().count(), 1);
    assert_eq!(scene.reports(3, DelayReport { keeps_leading: true, ..DelayReport::default() }).after(1), [3]);
    assert_eq!(scene.slow.unfit_to_lead().count(), 0);
    assert_eq!(scene.reports(3, DelayReport { is_exempt: true, ..DelayReport::default() }).after(1), NOBODY);
}

#[test]
fn only_a_new_controller_takes_verdicts_over() {
    let heard = [SlowBroker { broker: BrokerId(3), epoch: BrokerEpoch(13), cause: SlowCause::Pauses, relapses: 1 }];
    let mut scene = Scene::of(3);
    scene.slow.take_over(&heard, &scene.image, scene.now);
    assert_eq!((scene.after(19), scene.after(1)), (vec![3], vec![]));
    let mut scene = Scene::of(3);
    scene.after(3);
    scene.slow.take_over(&heard, &scene.image, scene.now);
    assert_eq!(scene.after(1), NOBODY);
}

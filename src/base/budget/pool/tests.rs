use super::*;
use futures::FutureExt;

#[test]
fn leases_come_back_whole_however_they_are_split() {
    let pool = Pool::new(Share::Groups, 100);
    let mut lease = pool.admit(60).unwrap();
    lease.resize(90);
    let mut part = lease.split(50);
    assert_eq!(pool.admit(11).unwrap_err(), Shortage { share: Share::Groups, limit: 100 });
    part.merge(pool.charge(80));
    assert_eq!((pool.used(), pool.available(), pool.refusals().0), (170, 0, 1));
    drop((part, lease));
    assert_eq!(pool.available(), 100);
}

#[test]
fn small_leases_do_not_overtake_a_large_one_that_waits() {
    let pool = Pool::new(Share::Responses, 100);
    let held = pool.charge(50);
    let (mut large, mut small) = (pool.lease(80).boxed(), pool.lease(20).boxed());
    assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
    assert!(pool.try_lease(1).is_none());
    drop(held);
    assert!((&mut small).now_or_never().is_none());
    let leases = [large, small].map(|waiting| waiting.now_or_never().unwrap());
    assert_eq!(leases.map(|lease| lease.bytes()), [80, 20]);
    assert_eq!((pool.waiting(), pool.waits()), (0, 2));
}

#[test]
fn a_cancelled_wait_lets_the_next_one_go() {
    let pool = Pool::new(Share::Responses, 100);
    let _held = pool.charge(50);
    let (mut large, mut small) = (pool.lease(80).boxed(), pool.lease(10).boxed());
    assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
    drop(large);
    assert!(small.now_or_never().is_some());
}

#[test]
fn work_beyond_the_limit_runs_alone() {
    let pool = Pool::new(Share::Decoding, 100);
    let (held, mut huge) = (pool.charge(26), pool.lease(500).boxed());
    assert!((&mut huge).now_or_never().is_none());
    drop(held);
    let _huge = huge.now_or_never().unwrap();
    assert!(pool.lease(1).now_or_never().is_none());
}

#[test]
fn a_lower_limit_trims_the_cache_unless_a_config_has_fixed_it() {
    let pool = Pool::new(Share::TierCache, 100);
    let cache = Arc::new(Mutex::new(pool.charge(90)));
    pool.trim_with(&cache, |cache| {
        let limit = cache.lock().pool().limit();
        cache.lock().resize(limit);
    });
    pool.follow(100, 60);
    assert_eq!(pool.used(), 60);
    pool.fix_limit(70);
    pool.follow(100, 10);
    assert_eq!((pool.used(), pool.limit()), (60, 70));
}

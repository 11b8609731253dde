//! A machine: a name, an address, two clocks and a power switch. Its disks are in `disk`.

use super::{native, queue};
use std::cell::RefCell;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// The wall clock at the beginning of every run: 2027-01-01.
pub const FIRST_WALL_MS: i64 = 1_798_761_600_000;
/// A host has been up for this long, so that code may subtract from its monotonic clock.
const UPTIME: Duration = Duration::from_secs(30 * 86_400);
const MILLION: i64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(pub(super) usize);

struct State {
    name: String,
    is_powered: bool,
    /// The monotonic clock showed `shown` at the true time `since`.
    shown: Duration,
    since: Duration,
    drift_ppm: i64,
    wall_offset_ms: i64,
    /// The true time and the wall clock's lead in milliseconds, before and after each change of the clocks.
    leads: Vec<(Duration, i64)>,
    /// Each former drift, with the true time at which it ended.
    drifts: Vec<(Duration, i64)>,
}

thread_local! {
    static HOSTS: RefCell<Vec<State>> = const { RefCell::new(Vec::new()) };
}

impl Host {
    pub fn add(name: &str) -> Host {
        let (name, since) = (name.to_string(), Duration::ZERO);
        HOSTS.with_borrow_mut(|hosts| {
            let (leads, drifts, shown) = (Vec::new(), Vec::new(), since);
            hosts.push(State { name, is_powered: true, shown, since, drift_ppm: 0, wall_offset_ms: 0, leads, drifts });
            Host(hosts.len() - 1)
        })
    }

    pub fn all() -> impl Iterator<Item = Host> + Clone {
        (0..HOSTS.with_borrow(Vec::len)).map(Host)
    }

    pub fn with_address(address: IpAddr) -> Option<Host> {
        Host::all().find(|host| host.address() == address)
    }

    pub fn address(self) -> IpAddr {
        Ipv4Addr::new(10, 0, 0, u8::try_from(self.0).expect("a run has fewer than 256 hosts")).into()
    }

    pub(super) fn is_powered(self) -> bool {
        self.with(|state| state.is_powered)
    }

    pub(super) fn set_powered(self, is_powered: bool) {
        self.with(|state| state.is_powered = is_powered);
    }

    /// Moves the wall clock, forward or back. The monotonic clock stays.
    pub fn jump_wall_clock(self, by_ms: i64) {
        self.change_clocks(|state| state.wall_offset_ms += by_ms);
    }

    /// Lets both clocks run faster or slower than true time, by parts in a million.
    pub fn set_drift(self, drift_ppm: i64) {
        assert!(drift_ppm > -MILLION, "a monotonic clock goes forward");
        self.with(|state| state.drifts.push((queue::now(), state.drift_ppm)));
        self.change_clocks(|it| (it.shown, it.since, it.drift_ppm) = (it.elapsed(), queue::now(), drift_ppm));
    }

    /// Returns by how many milliseconds the wall clock has led true time, from `since` or earlier until now. The lead
    /// has moved straight from each value to the next.
    pub fn leads_ms(self, since: Duration) -> Vec<i64> {
        self.with(|state| {
            let first = state.leads.partition_point(|(at, _)| *at < since).saturating_sub(1);
            state.leads[first..].iter().map(|(_, lead_ms)| *lead_ms).chain([state.lead_ms()]).collect()
        })
    }

    /// Returns the latest time of day that the wall clock has shown since then.
    pub fn latest_wall_ms(self, since: Duration) -> i64 {
        self.with(|state| {
            let points = state.leads.iter().copied().filter(|(at, _)| *at > since);
            let points = points.chain([(queue::now(), state.lead_ms())]);
            points.map(|(at, lead_ms)| FIRST_WALL_MS + at.as_millis() as i64 + lead_ms).fold(0, i64::max)
        })
    }

    /// Returns how many times as fast as true time the clocks have run at most since then.
    pub fn fastest_rate(self, since: Duration) -> f64 {
        self.with(|state| {
            let former = state.drifts.iter().rev().take_while(|(until, _)| *until >= since).map(|(_, ppm)| *ppm);
            1.0 + former.fold(state.drift_ppm, i64::max) as f64 / MILLION as f64
        })
    }

    /// Returns the most by which two wall clocks have differed, or one has moved against true time, since `since`.
    pub fn clock_spread_ms(since: Duration) -> i64 {
        let leads = Vec::from_iter(Host::all().flat_map(|host| host.leads_ms(since)));
        leads.iter().max().zip(leads.iter().min()).map_or(0, |(most, least)| most - least)
    }

    fn change_clocks(self, change: impl FnOnce(&mut State)) {
        self.with(|state| {
            state.leads.push((queue::now(), state.lead_ms()));
            change(state);
            state.leads.push((queue::now(), state.lead_ms()));
        });
    }

    /// Converts a span on this host's clock to true time, rounded up.
    pub(super) fn true_span(self, span: Duration) -> Duration {
        let rate = self.with(|state| MILLION + state.drift_ppm) as u128;
        Duration::from_nanos((span.as_nanos() * MILLION as u128).div_ceil(rate) as u64)
    }

    /// Lets the C library show this host's clocks.
    pub(super) fn show_clocks(self) {
        let (elapsed, offset_ms) = self.with(|state| (state.elapsed(), state.wall_offset_ms));
        native::set_clocks(UPTIME + elapsed, Duration::from_millis((FIRST_WALL_MS + offset_ms) as u64) + elapsed);
    }

    fn with<T>(self, work: impl FnOnce(&mut State) -> T) -> T {
        HOSTS.with_borrow_mut(|hosts| work(&mut hosts[self.0]))
    }
}

impl State {
    fn lead_ms(&self) -> i64 {
        self.wall_offset_ms + (self.elapsed().as_micros() as i64 - queue::now().as_micros() as i64) / 1_000
    }

    fn elapsed(&self) -> Duration {
        let span = queue::now() - self.since;
        if self.drift_ppm == 0 {
            return self.shown + span;
        }
        self.shown
            + Duration::from_nanos((span.as_nanos() * (MILLION + self.drift_ppm) as u128 / MILLION as u128) as u64)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.with(|state| state.name.clone()))
    }
}

//! Notes each commit, deletion and stable fetch of one offset, and fails the run at a fetch that none of them explains.

use super::leases::Leases;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::machine::host::Host;
use crate::machine::{now_ms, seam};
use crate::report;
use std::fmt;
use std::time::Duration;

/// A search for expired offsets reads the clock once, and may then wait for several writes.
const SEARCH_MS_MAX: u32 = 15_000;
/// Clocks are read in whole milliseconds.
const ROUNDING_MS: u32 = 3;

struct Event {
    /// The offset that was committed or fetched. Each commit has another one.
    offset: Option<i64>,
    is_fetch: bool,
    /// The retention time that an old client has given.
    retention_ms: Option<u32>,
    asked_ms: u32,
    /// The host of the coordinator that has accepted it.
    host: Option<Host>,
    /// From this time on, the request can no longer reach a coordinator.
    settled_ms: Option<u32>,
    /// The time at which a response first showed that it had taken effect.
    shown_ms: Option<u32>,
    is_refused: bool,
}

/// The history of the group's offset for one partition.
pub struct Ledger {
    name: String,
    /// Whether the members subscribe to the topic.
    is_subscribed: bool,
    retention_ms: u32,
    events: Vec<Event>,
}

impl Ledger {
    pub fn new(name: String, is_subscribed: bool, retention_ms: u32) -> Ledger {
        Ledger { name, is_subscribed, retention_ms, events: vec![Event::fetch(None, 0)] }
    }

    /// Notes a commit, or without an offset a deletion, before it is sent. Returns its index.
    pub fn begin(&mut self, offset: Option<i64>, retention_ms: Option<u32>) -> usize {
        let sent = Event::fetch(offset, now_ms());
        self.events.push(Event { is_fetch: false, retention_ms, settled_ms: None, shown_ms: None, ..sent });
        self.events.len() - 1
    }

    /// Notes the end of the request. `is_accepted` is `None` unless the response was final.
    pub fn end(&mut self, index: usize, coordinator: &GroupCoordinator, is_accepted: Option<bool>) {
        let event = &mut self.events[index];
        event.settled_ms = event.settled_ms.or((!coordinator.has_abandoned.get()).then(now_ms));
        match is_accepted {
            Some(true) => {
                event.show();
                event.host =
                    coordinator.broker.get().and_then(|id| coordinator.client.cluster.node(id)).map(|it| it.host);
            }
            Some(false) => event.is_refused = true,
            None => {}
        }
    }

    /// Checks a stable offset that a coordinator has just given.
    pub fn check(&mut self, offset: Option<i64>, asked_ms: u32, leases: &Leases) {
        let shown = Vec::from_iter(self.events.iter().filter(|it| it.shown_ms.is_some_and(|at_ms| at_ms < asked_ms)));
        let may_stand = |event: &Event| !event.is_refused && !shown.iter().rev().any(|later| later.replaces(event));
        let standing = Vec::from_iter((0..self.events.len()).filter(|index| may_stand(&self.events[*index])));
        // A commit that still stands has reached the log after the last change that was shown.
        let changed_ms = shown.iter().filter(|event| !event.is_fetch).map(|event| event.asked_ms).max().unwrap_or(0);
        let mut commits = standing.iter().map(|index| &self.events[*index]).filter(|event| event.is_commit());
        let expired = commits.clone().any(|commit| self.may_have_expired(commit, changed_ms, 0, leases));
        let by_clock = |commit: &Event| self.may_have_expired(commit, changed_ms, commit.skew_ms(), leases);
        let may_be_clock = offset.is_none() && commits.any(by_clock);
        let causes = Vec::from_iter(standing.iter().copied().filter(|index| self.events[*index].offset == offset));

        if offset.is_none() && expired {
            report::count("expired offsets checked", causes.is_empty().into());
        } else if causes.is_empty() {
            if !may_be_clock {
                self.fail(offset, asked_ms, &standing);
            }
            // Only the wall clock tells the age of an offset, also to a new coordinator.
            report::excuse("offset expired by a wrong clock");
        } else if causes
            .iter()
            .map(|it| &self.events[*it])
            .all(|it| it.settled_ms.is_none() && it.asked_ms < changed_ms)
        {
            // These requests have no sequence number, so the coordinator cannot tell that one was overtaken.
            report::excuse("late commit or deletion replaces a newer one");
        }
        // A late deletion explains one missing offset. It has surely taken effect if nothing else can have.
        let is_only_cause = causes.len() == 1 && !may_be_clock;
        for index in causes.into_iter().filter(|_| offset.is_some() || is_only_cause) {
            self.events[index].show();
        }
        self.events.push(Event::fetch(offset, asked_ms));
        report::count("offsets of small groups checked", 1);
    }

    /// Whether the offset may have expired by now, with clocks that are wrong by `skew_ms`.
    fn may_have_expired(&self, commit: &Event, changed_ms: u32, skew_ms: u32, leases: &Leases) -> bool {
        let committed_ms = commit.asked_ms.max(changed_ms);
        let is_due = |member_ms: u32, at_ms: u32| {
            let due_ms = commit.retention_ms.map_or(member_ms + self.retention_ms, |own_ms| committed_ms + own_ms);
            at_ms + skew_ms + ROUNDING_MS >= due_ms
        };
        if self.is_subscribed { leases.leave_gap(committed_ms, is_due) } else { is_due(committed_ms, now_ms()) }
    }

    fn fail(&self, offset: Option<i64>, asked_ms: u32, standing: &[usize]) -> ! {
        let source = self.events.iter().find(|event| event.is_commit() && event.offset == offset);
        let invariant = match (offset, source) {
            (None, _) => "offset lost or expired early",
            (_, Some(commit)) if !commit.is_refused => "old offset returned",
            _ => "phantom",
        };
        let list = |events: Vec<&Event>| Vec::from_iter(events.iter().map(ToString::to_string)).join("; ");
        let (source, standing) =
            (list(source.into_iter().collect()), list(standing.iter().map(|it| &self.events[*it]).collect()));
        let name = &self.name;
        report::fail(invariant, format_args!("{name} has {offset:?} at {asked_ms} ms [{source}], after [{standing}]"))
    }
}

impl Event {
    fn fetch(offset: Option<i64>, asked_ms: u32) -> Event {
        let (settled_ms, shown_ms, host) = (Some(now_ms()), Some(now_ms()), None);
        Event { offset, is_fetch: true, retention_ms: None, asked_ms, host, settled_ms, shown_ms, is_refused: false }
    }

    fn is_commit(&self) -> bool {
        !self.is_fetch && self.offset.is_some()
    }

    fn show(&mut self) {
        self.settled_ms.get_or_insert(now_ms());
        self.shown_ms.get_or_insert(now_ms());
    }

    /// A request that has failed may take effect after a fetch, but not after a later change.
    fn replaces(&self, older: &Event) -> bool {
        let end_ms = if self.is_fetch { older.shown_ms } else { older.settled_ms };
        let confirms = self.is_fetch && older.is_commit() && older.offset == self.offset;
        !confirms && end_ms.is_some_and(|end_ms| end_ms < self.asked_ms)
    }

    /// Returns by how much the clocks of this commit's coordinator and of all later ones have differed.
    fn skew_ms(&self) -> u32 {
        let later = seam::lines_since("offsets partition loaded", Duration::from_millis(self.asked_ms.into()));
        let has_judged = |host: &Host| self.host.is_none_or(|own| own == *host) || later.iter().any(|it| it.0 == *host);
        let since = Duration::from_millis(self.asked_ms.saturating_sub(SEARCH_MS_MAX).into());
        let hosts = Host::all().filter(has_judged);
        let leads = Vec::from_iter(hosts.flat_map(|host| host.leads_ms(since)));
        leads.iter().max().zip(leads.iter().min()).map_or(0, |(most, least)| (most - least) as u32)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Event { offset, asked_ms, settled_ms, shown_ms, retention_ms, .. } = self;
        let request = if self.is_fetch { "fetch" } else { "change" };
        write!(f, "{request} to {offset:?} at {asked_ms} ms, ended {settled_ms:?}, shown {shown_ms:?}")?;
        retention_ms.map_or(Ok(()), |retention_ms| write!(f, ", kept for {retention_ms} ms"))
    }
}

//! One small group: its ledgers, and the commits and fetches that its clients share.

use super::leases::Leases;
use super::ledger::Ledger;
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::group_member::{Identity, Protocol, Row};
use crate::machine::now_ms;
use crate::run::Run;
use highwater_config::coordinator::OFFSETS_RETENTION_MINUTES;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// The topic to which all members subscribe, and one to which none does.
pub const READ_TOPIC: &str = "expiry-read";
pub const OTHER_TOPIC: &str = "expiry-other";
pub const PARTITIONS: [(&str, i32); 3] = [(READ_TOPIC, 0), (READ_TOPIC, 1), (OTHER_TOPIC, 0)];
const DEFAULT_RETENTION_MINUTES: u32 = 10_080;

pub struct SmallGroup {
    pub run: Rc<Run>,
    pub name: &'static str,
    /// One for each of [`PARTITIONS`].
    pub ledgers: RefCell<[Ledger; 3]>,
    pub leases: RefCell<Leases>,
    last_offset: Cell<i64>,
}

impl SmallGroup {
    pub fn new(run: &Rc<Run>, name: &'static str) -> SmallGroup {
        let shape = &run.cluster.shape;
        let minutes = shape.configs.get(OFFSETS_RETENTION_MINUTES.name()).and_then(|minutes| minutes.parse().ok());
        let minute_ms = shape.limits.get("retention minute ms").map_or(60_000, |ms| *ms as u32);
        let retention_ms = minutes.unwrap_or(DEFAULT_RETENTION_MINUTES) * minute_ms;
        let ledger =
            |(topic, number)| Ledger::new(format!("{topic}-{number} of {name}"), topic == READ_TOPIC, retention_ms);
        let (ledgers, (leases, last_offset)) = (RefCell::new(PARTITIONS.map(ledger)), Default::default());
        SmallGroup { run: run.clone(), name, ledgers, leases, last_offset }
    }

    pub fn coordinator(&self, role: &str) -> GroupCoordinator {
        GroupCoordinator::new(&Client::new(&self.run.cluster, format_args!("{}-{role}", self.name)), self.name)
    }

    /// Commits new offsets for these places of [`PARTITIONS`]. Returns whether the coordinator has accepted them.
    pub async fn commit(&self, identity: &Identity, coordinator: &GroupCoordinator, places: &[usize]) -> bool {
        let version = identity.commit_version(coordinator);
        let has_retention =
            identity.protocol == Protocol::Classic && version <= 4 && coordinator.client.chance().one_in(2);
        let retention_ms = has_retention.then(|| *coordinator.client.chance().choose(&[500, 5_000]));
        self.last_offset.update(|offset| offset + 1);
        let offset = self.last_offset.get();
        let rows =
            Vec::from_iter(places.iter().map(|place| Row::new(PARTITIONS[*place].0, PARTITIONS[*place].1, offset)));
        let begun = self.begin(places, Some(offset), retention_ms);
        let outcome = identity.commit(coordinator, version, &rows, retention_ms).await;
        let error = outcome.map(|(error, _)| error);
        coordinator.client.tell(format_args!("commits {offset} for {places:?}: {error:?}"));
        self.end(&begun, coordinator, |_| error.map(|error| error.is_none()));
        error == Some(None)
    }

    /// Notes a change of these places before it is sent.
    pub fn begin(&self, places: &[usize], offset: Option<i64>, retention_ms: Option<u32>) -> Vec<(usize, usize)> {
        places.iter().map(|place| (*place, self.ledgers.borrow_mut()[*place].begin(offset, retention_ms))).collect()
    }

    /// Notes the end of that change. `is_accepted` tells the final response for a place.
    pub fn end(
        &self,
        begun: &[(usize, usize)],
        coordinator: &GroupCoordinator,
        is_accepted: impl Fn(usize) -> Option<bool>,
    ) {
        for (place, index) in begun {
            self.ledgers.borrow_mut()[*place].end(*index, coordinator, is_accepted(*place));
        }
    }

    /// Fetches the stable offsets and checks them. Returns whether each of [`PARTITIONS`] has one.
    pub async fn fetch(&self, coordinator: &GroupCoordinator) -> Option<[bool; 3]> {
        let named = [(READ_TOPIC, vec![0, 1]), (OTHER_TOPIC, vec![0])];
        let (wanted, asked_ms) = (coordinator.client.chance().one_in(2).then_some(&named[..]), now_ms());
        let (error, rows) = Identity::nobody().fetch(coordinator, coordinator.version(7, 9), wanted, true).await?;
        if let Some(error) = error {
            coordinator.fail(error, "OffsetFetch");
        }
        let offsets = PARTITIONS.map(|(topic, partition)| {
            let row = rows.iter().find(|row| row.topic == topic && row.partition == partition);
            row.map(|row| row.offset).filter(|offset| *offset != -1)
        });
        for (ledger, offset) in self.ledgers.borrow_mut().iter_mut().zip(offsets) {
            ledger.check(offset, asked_ms, &self.leases.borrow());
        }
        Some(offsets.map(|offset| offset.is_some()))
    }
}

/// Draws some places of [`PARTITIONS`], in their order.
pub fn some_places(client: &Client) -> Vec<usize> {
    let bits = client.chance().between(1, 8);
    (0..PARTITIONS.len()).filter(|place| (bits >> place) & 1 == 1).collect()
}

//! One generation of clients on one cluster. As the manual advises, none of them runs through a loss of records.

use super::fates::Outcome;
use super::ledger::Arrivals;
use super::producer::{self, DELAY_MAX_MS};
use super::setup::{Crossing, DEAD_LETTERS, QUEUE, STEP_MAX};
use crate::clients::client::Client;
use crate::clients::group_coordinator::GroupCoordinator;
use crate::clients::reader::Reader;
use crate::cluster::Cluster;
use crate::cluster::clocks;
use crate::machine;
use crate::report;
use crate::run::{Needs, while_moving, within};
use crate::workloads::jobs::{self, Jobs, keep_running, letter_of, read_all};
use crate::workloads::queue::{PROGRESS_MAX, describe_starts, wait_for_starts};
use futures::FutureExt;
use futures::future::{AbortHandle, LocalBoxFuture, abortable, join_all};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

const WORKERS: u64 = 3;

pub struct Shift {
    pub crossing: Rc<Crossing>,
    number: u64,
    /// The number of the first record that this shift has sent.
    pub first_record: usize,
    pub jobs: Rc<Jobs>,
    pub arrivals: RefCell<Arrivals>,
    pub takes_records: Cell<bool>,
    producers: Crew,
    workers: Crew,
    readers: Crew,
}

/// Clients that end by themselves, or are stopped. Their requests may still arrive then.
#[derive(Default)]
struct Crew(RefCell<Vec<(AbortHandle, LocalBoxFuture<'static, ()>)>>);

impl Shift {
    pub fn start(crossing: &Rc<Crossing>, cluster: &Rc<Cluster>) -> Rc<Shift> {
        let (run, features, mut ledger) = (&crossing.run, crossing.features, crossing.ledger.borrow_mut());
        ledger.shifts += 1;
        let progress =
            |at| run.progress(format_args!("acknowledgements for {QUEUE}-{at}"), Needs::Several, PROGRESS_MAX);
        let own = jobs::Ledger {
            rules: crossing.rules,
            ordered_from: features.is_ordered.then_some(0),
            ..Default::default()
        };
        let progress = (0..features.partitions).map(progress).collect();
        let jobs = Rc::new(Jobs {
            run: run.clone(),
            cluster: cluster.clone(),
            name: QUEUE,
            ledger: own.into(),
            progress,
            is_over: Cell::default(),
        });
        let (arrivals, producers, workers, readers) = Default::default();
        let (number, first_record, takes_records) = (ledger.shifts, ledger.records.len(), Cell::new(true));
        let shift = Rc::new(Shift {
            crossing: crossing.clone(),
            number,
            first_record,
            jobs,
            arrivals,
            takes_records,
            producers,
            workers,
            readers,
        });
        for worker in number * WORKERS..(number + 1) * WORKERS {
            shift.workers.add(keep_running(shift.jobs.clone(), worker), |it| {
                run.spawn_client(worker as usize, it).boxed_local()
            });
        }
        for at in 0..features.partitions {
            shift
                .producers
                .add(producer::produce(shift.clone(), at), |it| run.spawn_client(at as usize, it).boxed_local());
            // The director's host is never cut off, so an early record is seen early.
            shift.readers.add(shift.clone().follow(at), |it| tokio::task::spawn_local(it).map(drop).boxed_local());
        }
        shift
    }

    pub fn client(&self, role: impl Display) -> Rc<Client> {
        Client::new(&self.jobs.cluster, format_args!("crossing-{}-{role}", self.number))
    }

    /// Waits until all records that were sent are acknowledged.
    pub async fn stop_producers(&self) {
        self.takes_records.set(false);
        if tokio::time::timeout(STEP_MAX, self.producers.end()).await.is_err() {
            report::fail("no progress", format_args!("the last records of shift {} got no response", self.number));
        }
    }

    /// Stops all clients at once. The next shift judges the records.
    pub async fn break_off(&self) {
        for crew in [&self.producers, &self.workers, &self.readers] {
            crew.stop().await;
        }
        self.crossing.ledger.borrow_mut().deliveries.append(&mut self.jobs.ledger.borrow_mut().deliveries);
    }

    /// Waits until the group has finished all records, and judges them.
    pub async fn complete(&self) {
        let (crossing, client) = (&self.crossing, self.client("checker"));
        self.stop_producers().await;
        // A clock that has drifted stays behind.
        let lag_ms = clocks::lead_range_ms(&clocks::of_brokers(&self.jobs.cluster), machine::now()).0.min(0);
        let deadline = PROGRESS_MAX + Duration::from_millis(DELAY_MAX_MS + lag_ms.unsigned_abs());
        let first_missing = async || crossing.ledger.borrow().first_missing(&self.arrivals.borrow());
        while_moving(deadline, "the queue did not get all acknowledged records", first_missing).await;
        wait_for_starts(&client, QUEUE, crossing.features.partitions).await;
        // A leader writes lost letters again, and the group's start does not wait for that.
        let first_unfinished = async || self.outcome(&client).await.first_unfinished(self).map(drop);
        within(PROGRESS_MAX, "the group has passed records that are not finished", first_unfinished).await;
        self.jobs.is_over.set(true);
        self.workers.end().await;
        self.readers.stop().await;
        self.outcome(&client).await.judge(self);
    }

    async fn outcome(&self, client: &Rc<Client>) -> Outcome {
        let starts = group_starts(client).await;
        let records = read_queue(&self.crossing, client).await;
        let letters = read_all(client, DEAD_LETTERS, 0).await.iter().map(letter_of).collect();
        Outcome { starts, records: records.into_iter().map(|(at, (value, _))| (at, value)).collect(), letters }
    }

    async fn follow(self: Rc<Self>, partition: i32) {
        let mut reader = Reader::new(&self.client(format_args!("reader-{partition}")), QUEUE, partition, 0);
        loop {
            for record in reader.poll().await {
                let (ledger, mut arrivals) = (self.crossing.ledger.borrow(), self.arrivals.borrow_mut());
                ledger.note_arrival(&self.crossing.run, &self.jobs.cluster, &mut arrivals, partition, &record);
            }
        }
    }
}

/// Reads the whole queue on the client's cluster, and checks each record.
pub async fn read_queue(crossing: &Crossing, client: &Rc<Client>) -> Arrivals {
    let mut arrivals = Arrivals::new();
    for at in 0..crossing.features.partitions {
        for record in read_all(client, QUEUE, at).await {
            crossing.ledger.borrow().note_arrival(&crossing.run, &client.cluster, &mut arrivals, at, &record);
        }
    }
    arrivals
}

/// Returns the offset of the group's first unfinished record in each partition.
pub async fn group_starts(client: &Rc<Client>) -> BTreeMap<i32, i64> {
    let coordinator = GroupCoordinator::new(client, QUEUE);
    within(STEP_MAX, "the group did not tell its starts", async || describe_starts(&coordinator, QUEUE).await).await
}

impl Crew {
    fn add(
        &self,
        client: impl Future<Output = ()> + 'static,
        spawn: impl FnOnce(LocalBoxFuture<'static, ()>) -> LocalBoxFuture<'static, ()>,
    ) {
        let (client, handle) = abortable(client);
        self.0.borrow_mut().push((handle, spawn(client.map(drop).boxed_local())));
    }

    async fn stop(&self) {
        self.0.borrow().iter().for_each(|(handle, _)| handle.abort());
        self.end().await;
    }

    async fn end(&self) {
        join_all(self.0.take().into_iter().map(|(_, end)| end)).await;
    }
}

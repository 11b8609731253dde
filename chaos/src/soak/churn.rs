//! Clients that come once under a new name, and never return. Each kind has a thread.

mod connections;
mod groups;
mod operators;
mod producers;
mod visitor;

pub use groups::keep_offsets;
pub use visitor::TOPIC;

use crate::cluster::layout::Layout;
use crate::workload::setup::Recorded;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use visitor::Visitor;

/// A visitor keeps its connections and objects for this long. That outlasts the nodes' idle timeout, and the delay of a
/// request by any fault.
const STAY: Duration = Duration::from_secs(35);
/// A kind pauses while an object of this age cannot be removed. Its leftovers would otherwise look like a leak.
const STAY_MAX: Duration = Duration::from_secs(90);

type Step = fn(&mut Visitor) -> anyhow::Result<()>;

#[derive(Clone, Copy)]
struct ChurnKind {
    name: &'static str,
    every_ms: u64,
    visit: Step,
    /// Removes the objects that never expire. It is repeated until it succeeds, also after a failed visit.
    remove: Step,
}

const fn kind(name: &'static str, every_ms: u64, visit: Step) -> ChurnKind {
    ChurnKind { name, every_ms, visit, remove: |_| Ok(()) }
}

const KINDS: [ChurnKind; 13] = [
    kind("idempotent", 40, producers::idempotent),
    kind("transactional", 100, producers::transactional),
    kind("classic-group", 100, groups::classic),
    kind("consumer-group", 100, groups::consumer),
    ChurnKind { remove: groups::delete, ..kind("share-group", 400, groups::share) },
    kind("streams-group", 200, groups::streams),
    kind("fetch-session", 100, connections::fetch_session),
    kind("stuck", 1_000, connections::stuck),
    kind("leaked", 200, connections::leaked),
    kind("client-id", 50, connections::client_id),
    ChurnKind { remove: operators::delete_topic, ..kind("topic", 2_000, operators::create_topic) },
    ChurnKind { remove: operators::delete_subject, ..kind("schema", 500, operators::register_schema) },
    kind("admin", 1_000, operators::look_around),
];

#[derive(Clone, Default)]
struct Tally {
    /// Visits in which every request succeeded.
    visits: u64,
    last_error: String,
}

/// The churn ends when this is dropped.
#[derive(Default)]
pub struct Churn {
    tallies: BTreeMap<&'static str, Recorded<Tally>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Churn {
    pub fn start(layout: &Layout, slowdown: u32) -> anyhow::Result<Churn> {
        let mut churn = Churn::default();
        for kind in KINDS {
            let tally = churn.tallies.entry(kind.name).or_default().clone();
            let (layout, stop) = (layout.clone(), churn.stop.clone());
            let thread = std::thread::Builder::new().name(kind.name.into());
            churn.threads.push(thread.spawn(move || kind.repeat(&layout, slowdown, &tally, &stop))?);
        }
        Ok(churn)
    }

    pub fn visits(&self) -> BTreeMap<&'static str, u64> {
        self.tallies.iter().map(|(name, tally)| (*name, tally.lock().visits)).collect()
    }

    /// Describes the kinds that have completed no visit since they had these counts.
    pub fn stalled_since(&self, visits: &BTreeMap<&'static str, u64>) -> Vec<String> {
        let tallies = self.tallies.iter().map(|(name, tally)| (name, tally.copy()));
        let stalled = tallies.filter(|(name, tally)| tally.visits == visits[*name]);
        stalled.map(|(name, tally)| format!("{name}, after {} visits: {}", tally.visits, tally.last_error)).collect()
    }
}

impl Drop for Churn {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("a panic ends the program"));
    }
}

impl ChurnKind {
    fn repeat(self, layout: &Layout, slowdown: u32, tally: &Recorded<Tally>, stop: &AtomicBool) {
        let mut staying = VecDeque::new();
        for number in (0..u64::MAX).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let began = Instant::now();
            let outcome = self.remove_old(&mut staying).and_then(|()| {
                let mut visitor = Visitor::new(layout, self.name, number);
                let outcome = (self.visit)(&mut visitor);
                staying.push_back((began, visitor));
                outcome
            });
            match outcome {
                Ok(()) => tally.lock().visits += 1,
                Err(error) => tally.lock().last_error = format!("{error:#}"),
            }
            std::thread::sleep((Duration::from_millis(self.every_ms) * slowdown).saturating_sub(began.elapsed()));
        }
    }

    fn remove_old(self, staying: &mut VecDeque<(Instant, Visitor)>) -> anyhow::Result<()> {
        while let Some((came, visitor)) = staying.front_mut().filter(|(came, _)| came.elapsed() > STAY) {
            match (self.remove)(visitor) {
                Ok(()) => drop(staying.pop_front()),
                Err(error) if came.elapsed() > STAY_MAX => {
                    return Err(error.context(format!("cannot remove {}", visitor.name)));
                }
                Err(_) => break,
            }
        }
        Ok(())
    }
}

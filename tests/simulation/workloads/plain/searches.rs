//! Asks brokers for offsets by time and by leader epoch, and judges the responses by the logs at the end.
//!
//! A deposed leader may lack the newest records. So each search first asks the same leader for its high watermark.

use super::search::{Search, Wanted};
use super::traffic::Traffic;
use crate::clients::client::{Client, Leader};
use crate::clients::log_questions::{EARLIEST, LATEST, MAX_TIMESTAMP, Question};
use crate::clients::reader::Reader;
use crate::report;
use crate::run::Run;
use highwater_platform::clock;
use std::rc::Rc;

pub struct Searches {
    client: Rc<Client>,
    partitions: Vec<(String, i32)>,
    all: Vec<Search>,
}

/// Searches until the run stops.
pub fn start(run: &Rc<Run>, topics: &[Rc<Traffic>]) -> impl Future<Output = Searches> + use<> {
    let partitions = topics.iter().flat_map(|traffic| (0..traffic.partitions).map(|at| (traffic.topic.clone(), at)));
    let (own, client) = (run.clone(), Client::of_any_age(&run.cluster, "plain-searches"));
    let mut searches = Searches { client, partitions: partitions.collect(), all: Vec::new() };
    run.spawn_client(0, async move {
        let pause_max_ms = *searches.client.chance().choose(&[200, 1_000]);
        while !own.is_stopping() {
            searches.ask_one_broker().await;
            searches.client.pause(0, pause_max_ms).await;
        }
        searches
    })
}

impl Searches {
    /// Asks the leader of some partition about all partitions, also about those that it does not lead.
    async fn ask_one_broker(&mut self) {
        let (client, mut led) = (self.client.clone(), Vec::new());
        for (place, (topic, partition)) in self.partitions.iter().enumerate() {
            led.extend(client.leader(topic, *partition).await.ok().map(|leader| (place, leader, 0)));
        }
        let Some((_, Leader { broker, .. }, _)) = client.chance().some(&led, 1).pop() else { return };
        // Now and then the client names a neighbouring epoch, which the broker must refuse unless it leads in that.
        if led[0].1.epoch > 0 && client.chance().one_in(8) {
            led[0].1 = Leader { broker, epoch: led[0].1.epoch + client.chance().choose(&[-1, 1]), ..led[0].1 };
        }
        let ends = self.ask(broker, &led, vec![Wanted::Timestamp(LATEST); led.len()]).await;
        for ((_, leader, known_end), end) in led.iter_mut().zip(ends) {
            *known_end = end.filter(|_| leader.epoch >= 0).unwrap_or(0);
        }
        let by_epoch = client.versions.names_epochs && client.chance().one_in(3);
        let wanted = led.iter().map(|(place, leader, _)| match by_epoch {
            true => Wanted::EndOfEpoch(client.chance().between(0, leader.epoch as u64 + 1) as i32),
            false => Wanted::Timestamp(self.choose_timestamp(*place)),
        });
        self.ask(broker, &led, wanted.collect()).await;
    }

    /// Returns the offset for each partition, which comes with its leader and its known end.
    async fn ask(&mut self, broker: i32, led: &[(usize, Leader, i64)], wanted: Vec<Wanted>) -> Vec<Option<i64>> {
        let questions = Vec::from_iter(led.iter().zip(&wanted).map(|((place, leader, _), wanted)| {
            let (topic, partition) = &self.partitions[*place];
            let wanted = match *wanted {
                Wanted::Timestamp(timestamp) => timestamp,
                Wanted::EndOfEpoch(epoch) => epoch.into(),
            };
            Question { topic, partition: *partition, leader_epoch: leader.epoch, wanted }
        }));
        let found = match wanted[0] {
            Wanted::Timestamp(_) => self.client.list_offsets(broker, false, &questions).await,
            Wanted::EndOfEpoch(_) => self.client.find_epoch_ends(broker, &questions).await,
        };
        for (index, &(place, leader, known_end)) in led.iter().enumerate() {
            let question = questions[index];
            match found[index] {
                Ok(found)
                    if leader.epoch >= 0
                        && (leader.broker != broker || question.wanted == LATEST && found.epoch != leader.epoch) =>
                {
                    report::fail(
                        "wrong epoch served",
                        format_args!("broker {broker} has found {found:?} for {question:?} of {leader:?}"),
                    )
                }
                Ok(found) => self.all.push(Search { place, broker, wanted: wanted[index], known_end, found }),
                Err(failure) => self.client.expect_retriable(failure, format_args!("{question:?}")),
            }
            if found[index].is_err() && leader.broker == broker {
                self.client.forget_leader(question.topic, question.partition);
            }
        }
        found.iter().map(|found| found.ok().map(|found| found.offset)).collect()
    }

    /// Often chooses the timestamp of a record that an earlier search has found, or a neighbour of it.
    fn choose_timestamp(&self, place: usize) -> i64 {
        let mut chance = self.client.chance();
        let of_records = self.all.iter().filter(|it| it.place == place && it.found.timestamp_ms > 0);
        let known_ms = Vec::from_iter(of_records.map(|it| it.found.timestamp_ms));
        match chance.between(0, 10) {
            0 => EARLIEST,
            1 | 2 => MAX_TIMESTAMP,
            3..6 if !known_ms.is_empty() => chance.choose(&known_ms) + chance.choose(&[0, 0, 1, -1]),
            _ => clock::wall_ms() - (chance.between(0, 60_000) >> chance.between(0, 10)) as i64,
        }
    }

    /// Reads all logs, and checks each search. The producers must have ended.
    pub async fn judge(&self, checker: &Rc<Client>) {
        for (place, (topic, partition)) in self.partitions.iter().enumerate() {
            let (mut reader, mut log) = (Reader::new(checker, topic, *partition, 0), Vec::new());
            let end = reader.offset_at(LATEST).await;
            while reader.position < end {
                log.extend(reader.poll_stamped().await.into_iter().map(|(_, stamp)| stamp));
            }
            for search in self.all.iter().filter(|search| search.place == place) {
                let near = &log[log.len().min(search.found.offset.max(1) as usize - 1)..];
                let evidence =
                    || format!("{topic}-{partition}: {search:?}; the log has {:?} there", &near[..near.len().min(2)]);
                if !search.has_right_offset(&log) {
                    report::fail("wrong offset for a time", evidence());
                }
                if search.has_right_epoch(&log) {
                    continue;
                }
                // The leader epoch of a batch lies outside its CRC, and a recovery accepts it if the epochs still rise.
                match checker.cluster.node_at_risk() {
                    Some(_) => report::excuse("leader epoch after a flipped bit"),
                    None => report::fail("wrong epoch", format_args!("{} from broker {}", evidence(), search.broker)),
                }
            }
        }
        report::count("searches by time or epoch", self.all.len());
    }
}

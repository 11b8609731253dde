//! Plays jobs against the cuts.

use super::*;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::tiers::{TierSummary, TieredPartition};
use highwater_metadata::image::topics::Topic;

fn topic(image: &mut Image, name: &str, id: u128) {
    let id = TopicId(uuid::Uuid::from_u128(id));
    image.topics.insert(id, Topic { id, name: name.into(), partitions: Default::default() }.into());
    image.topic_ids.insert(name.into(), id);
}

fn committed(topic: &str, offset: i64) -> TopicOffsets {
    let partitions = vec![PartitionOffset { partition: 0, offset, metadata: String::new() }].into();
    TopicOffsets { group: "job".into(), topic: topic.into(), partitions }
}

/// A job whose output has one record for each input.
struct Job {
    image: Image,
    cuts: Cuts,
}

impl Job {
    fn new() -> Job {
        let mut image = Image::default();
        topic(&mut image, "in", 1);
        topic(&mut image, "out", 2);
        let tiered = [("remote.storage.enable".to_string(), "true".to_string())].into_iter().collect();
        image.configs.overrides.insert(ConfigResource::Topic("out".into()), tiered);
        Job { image, cuts: Cuts::default() }
    }

    fn output(&self) -> TopicPartition {
        TopicPartition::new(self.image.topic_ids["out"], 0)
    }

    fn commit(&mut self, time_ms: i64, offset: i64, end: Offset, is_requested: bool) {
        let partitions = vec![PartitionOffset { partition: 0, offset, metadata: String::new() }].into();
        let offsets = [(0, vec![TopicOffsets { group: "job".into(), topic: "in".into(), partitions }])].into();
        let ends = LogEnds { uploading: [(self.output(), end)].into(), untiered: Vec::new() };
        self.cuts.add(time_ms, offsets, ends, &self.image, is_requested);
    }

    fn offset_after_upload(&mut self, end: i64) -> i64 {
        let stored = Some(TierSummary { end: Offset(end), ..TierSummary::default() });
        let output = self.output();
        self.image.tiers.partitions.insert(output, TieredPartition { stored, ..TieredPartition::default() });
        self.cuts.choose(&self.image).offsets[&0][0].partitions.iter().next().unwrap().offset
    }
}

/// A job that passes its records through a topic which it purges.
struct PurgingJob(Job);

impl PurgingJob {
    const TOPIC: &str = "job-repartition";

    fn new() -> PurgingJob {
        let mut job = Job::new();
        topic(&mut job.image, Self::TOPIC, 3);
        let tiered = [("remote.storage.enable".to_string(), "true".to_string())].into_iter().collect();
        job.image.configs.overrides.insert(ConfigResource::Topic(Self::TOPIC.into()), tiered);
        PurgingJob(job)
    }

    /// Takes the topic's log, the job's offset in it, and the tiered ends of the topic and of the output. Returns
    /// the topic's start in the checkpoint, and the offset in the job's first input.
    fn checkpoint(&mut self, log: std::ops::Range<i64>, done: i64, uploaded: [i64; 2]) -> (i64, i64) {
        let output = self.0.output();
        let Job { image, cuts } = &mut self.0;
        let purged = TopicPartition::new(image.topic_ids[Self::TOPIC], 0);
        for (id, start, end) in [(purged, log.start, uploaded[0]), (output, 0, uploaded[1])] {
            let stored = Some(TierSummary { end: Offset(end), ..TierSummary::default() });
            image.tiers.partitions.insert(id, TieredPartition { start: Offset(start), revision: 1, stored });
        }
        let offsets = GroupOffsets::from([(0, vec![committed("in", log.end), committed(Self::TOPIC, done)])]);
        let uploading = [(purged, Offset(log.end)), (output, Offset(done))].into();
        let ends = LogEnds { uploading, untiered: Vec::new() };
        cuts.admit_purges(image, &offsets, &ends);
        cuts.add(done, offsets, ends, image, false);
        let chosen = cuts.choose(image);
        let offset = chosen.offsets[&0][0].partitions.iter().next().unwrap().offset;
        (chosen.unpurged.get(&purged).map_or(log.start, |entry| entry.start.0), offset)
    }
}

#[test]
fn a_purge_of_processed_records_waits_for_their_results() {
    let mut job = PurgingJob::new();
    assert_eq!(job.checkpoint(0..50, 0, [50, 0]), (0, 50));
    assert_eq!(job.checkpoint(10..50, 0, [50, 0]), (10, 50), "nobody has read these records");
    assert_eq!(job.checkpoint(50..50, 50, [50, 0]), (10, 50));
    assert_eq!(job.checkpoint(50..50, 50, [50, 50]), (50, 50));
}

#[test]
fn a_purge_waits_neither_for_ever_nor_after_a_full_bucket_has_deleted_its_records() {
    let mut job = PurgingJob::new();
    job.checkpoint(0..50, 0, [50, 0]);
    assert_eq!(job.checkpoint(10..50, 10, [50, 0]).0, 0);
    let freed = job.0.image.clone();
    assert_eq!(job.checkpoint(20..50, 20, [50, 0]).0, 0);
    job.0.cuts.force_purges(&freed, &job.0.image);
    assert_eq!(job.checkpoint(20..50, 20, [50, 0]).0, 10);

    assert!(job.0.cuts.purges_due_at.replace(clock::now()).is_some());
    assert_eq!(job.checkpoint(20..50, 20, [50, 0]).0, 20);
    assert_eq!(job.checkpoint(30..50, 30, [50, 10]).0, 20, "the next cut brings no older entry back");
}

#[test]
fn records_that_are_purged_before_their_upload_count_once_their_results_are_uploaded() {
    let mut job = PurgingJob::new();
    for done in 0..500 {
        let results = done / 10 * 10;
        let (start, offset) = job.checkpoint(done..done + 2, done, [0, results]);
        assert!(start <= results && (results - 30..=results).contains(&offset), "{start} and {offset} at {done}");
    }
}

#[test]
fn offsets_follow_the_uploads_and_never_pass_them() {
    let mut job = Job::new();
    for now in 1..500 {
        job.commit(now, now, Offset(now), false);
        let uploaded = now / 10 * 10;
        let offset = job.offset_after_upload(uploaded);
        assert!((uploaded - 10..=uploaded).contains(&offset), "{offset} at {now}");
        assert!(job.cuts.pending.len() <= PENDING_MAX);
    }
}

#[test]
fn a_requested_cut_outlasts_the_periodic_ones() {
    let mut job = Job::new();
    (1..100).for_each(|now| job.commit(now, now, Offset(now), now == 42));
    assert_eq!(job.offset_after_upload(42), 42);
}

#[test]
fn a_silent_leader_holds_the_offsets_back_and_a_reset_counts_at_once() {
    let mut job = Job::new();
    job.commit(1, 7, LogEnd::UNKNOWN.offset, false);
    assert_eq!(job.offset_after_upload(7), 0);
    assert_eq!(job.cuts.choose(&job.image).new_groups, ["job".to_string()].into());
    job.commit(2, 9, Offset(9), false);
    assert_eq!(job.offset_after_upload(9), 9);
    job.commit(3, 2, Offset(20), false);
    assert_eq!(job.offset_after_upload(9), 2);
}

#[test]
fn a_purge_waits_although_the_cut_has_no_entry_of_its_partition() {
    let mut job = PurgingJob::new();
    let purged = TopicPartition::new(job.0.image.topic_ids[PurgingJob::TOPIC], 0);
    let ends = LogEnds { uploading: [(purged, Offset(50))].into(), untiered: Vec::new() };
    job.0.cuts.add(0, [(0, vec![committed("in", 50)])].into(), ends, &job.0.image, false);
    job.0.cuts.choose(&job.0.image);
    assert_eq!(job.checkpoint(50..50, 50, [0, 0]).1, 0);
    assert_eq!(job.checkpoint(50..50, 50, [0, 50]), (50, 50));
}

#[test]
fn a_cut_follows_its_records_from_an_uploaded_topic_through_a_second_purged_one() {
    const SECOND: &str = "second-repartition";
    let PurgingJob(Job { mut image, mut cuts }) = PurgingJob::new();
    topic(&mut image, SECOND, 4);
    let tiered = [("remote.storage.enable".to_string(), "true".to_string())].into_iter().collect();
    image.configs.overrides.insert(ConfigResource::Topic(SECOND.into()), tiered);
    for passed in (20..500_i64).step_by(10) {
        let (read, done, results) = (passed + 20, passed - 5, passed - 15);
        let logs = [(PurgingJob::TOPIC, passed..read, read), (SECOND, done..passed, 0), ("out", 0..done, results)];
        let mut ends = LogEnds::default();
        for (name, log, uploaded) in logs {
            let id = TopicPartition::new(image.topic_ids[name], 0);
            let stored = Some(TierSummary { end: Offset(uploaded), ..TierSummary::default() });
            image.tiers.partitions.insert(id, TieredPartition { start: Offset(log.start), revision: 1, stored });
            ends.uploading.insert(id, Offset(log.end));
        }
        let offsets = vec![committed("in", read), committed(PurgingJob::TOPIC, passed), committed(SECOND, done)];
        let offsets = GroupOffsets::from([(0, offsets)]);
        cuts.admit_purges(&image, &offsets, &ends);
        cuts.add(passed, offsets, ends, &image, false);
        let offset = cuts.choose(&image).offsets[&0][0].partitions.iter().next().unwrap().offset;
        assert!((results - 100..=results).contains(&offset), "{offset} with {results} results");
    }
}

use super::*;
use crate::handlers::fetch::session::{TopicKey, position};
use crate::handlers::testing::ORDERS;
use highwater_ids::Offset;
use highwater_log::partition::reader::{Chunk, Remaining};
use highwater_replica::request::ReadOutcome;
use highwater_replica::watcher::Watcher;

const CONSUMER: FetchRules =
    FetchRules { min_bytes: 1, max_bytes: 1_000, is_follower: false, read_committed: false, is_incremental: true };
const FOLLOWER: FetchRules = FetchRules { is_follower: true, ..CONSUMER };
const EMPTY: (usize, Remaining) = (0, Remaining::Nothing);
const RECORDS: (usize, Remaining) = (100, Remaining::Nothing);
const ON_DISK: (usize, Remaining) = (0, Remaining::OnDisk);

/// Returns the first two waits of a fetch that may take 500 ms, and whose partitions gave these bytes.
fn waits(rules: FetchRules, is_session_kept: bool, chunks: &[(usize, Remaining)]) -> [String; 2] {
    let mut session = Session::default();
    session.watcher = Some(Watcher::new());
    let key = TopicKey::Id(ORDERS);
    let tokens = Vec::from_iter((0..chunks.len() as i32).map(|index| session.put(key.clone(), index, position(10))));
    let read = |session: &mut Session| {
        let mut round = FetchRound::new(rules);
        round.read(session, &tokens, |token, _, _| Ok(outcome(chunks[token as usize])));
        round
    };
    // An earlier response has told the fetcher the high watermarks.
    read(&mut session).finish(&mut session, |_| false);
    let (round, now) = (read(&mut session), Instant::now());
    let time = now..now + Duration::from_millis(500);
    let mut patience = Patience::new(rules, time, is_session_kept, Some(Duration::from_secs(3)));
    [(); 2].map(|()| {
        let wait = patience.next_wait(&round, &session, now);
        patience.note_marks();
        match wait {
            None => "respond".to_string(),
            Some(Wait::Linger { until }) => format!("linger {:?}", until - now),
            Some(Wait::Disk { until, .. }) => format!("disk {:?}", until - now),
            Some(Wait::Records { not_before, until }) => format!("records {:?}", not_before - now..until - now),
        }
    })
}

fn outcome((bytes, rest): (usize, Remaining)) -> ReadOutcome {
    ReadOutcome {
        chunk: Chunk { bytes: vec![0; bytes].into(), rest, ..Chunk::default() },
        high_watermark: Offset(20),
        last_stable: Offset(20),
        log_start: Offset(0),
        diverging: None,
        preferred: None,
        held_until: None,
        compaction: Default::default(),
    }
}

#[test]
fn a_fetch_waits_for_records_until_its_deadline_or_that_of_the_bucket() {
    assert_eq!(waits(CONSUMER, true, &[EMPTY, RECORDS]), ["respond"; 2]);
    assert_eq!(waits(CONSUMER, true, &[EMPTY]), ["records 0ns..500ms"; 2]);
    assert_eq!(waits(CONSUMER, true, &[(0, Remaining::InBucket)]), ["records 0ns..3s"; 2]);
    let greedy = FetchRules { min_bytes: 500, ..CONSUMER };
    assert_eq!(waits(greedy, true, &[RECORDS]), ["records 0ns..500ms", "records 2ms..500ms"]);
}

#[test]
fn a_follower_lingers_once_and_only_without_records() {
    assert_eq!(waits(FOLLOWER, true, &[EMPTY]), ["linger 5ms", "records 0ns..500ms"]);
    assert_eq!(waits(FOLLOWER, true, &[EMPTY, RECORDS]), ["respond"; 2]);
}

#[test]
fn the_wait_for_the_disk_depends_on_the_session_and_on_the_records_at_hand() {
    assert_eq!(waits(CONSUMER, true, &[ON_DISK])[0], "disk 500ms");
    assert_eq!(waits(CONSUMER, true, &[ON_DISK, RECORDS])[0], "disk 100ms");
    assert_eq!(waits(CONSUMER, false, &[ON_DISK])[0], "disk 20s");
    assert_eq!(waits(CONSUMER, false, &[ON_DISK, RECORDS])[0], "disk 2s");
    assert_eq!(waits(FOLLOWER, true, &[ON_DISK])[0], "disk 500ms");
    assert_eq!(waits(FOLLOWER, true, &[ON_DISK, RECORDS])[0], "disk 0ns");
}

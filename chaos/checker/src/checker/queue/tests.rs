//! The smallest history for each anomaly of the queue, and its nearest legal neighbours.

use crate::checker::verdict::{Kind, Verdict};
use crate::history::Value;
use crate::history::queue::AckOutcome::{Confirmed, Refused, Unknown};
use crate::history::queue::Decision::{Accept, Reject, Release};
use crate::history::queue::{Ack, AckOutcome, DELIVERIES_MAX, Decision, Delivery, LOCK_MS, QueueHistory};

const VALUE: Option<Value> = Some(Value(7));

/// A delivery of the only record. Its fetch takes 1 ms.
fn held(worker: u16, asked_ms: u32, sent_ms: u32, decision: Decision, outcome: AckOutcome) -> Delivery {
    let ack = Some(Ack { decision, sent_ms, outcome });
    let received_ms = asked_ms + 1;
    Delivery { worker, position: (0, 0), value: VALUE, count: 1, asked_ms, received_ms, ack, leader_epoch: Some(3) }
}

fn history(deliveries: &[Delivery]) -> QueueHistory {
    let (records, starts) = ([((0, 0), VALUE)].into(), [(0, 1)].into());
    QueueHistory { deliveries: deliveries.to_vec(), records, starts, dead_letters: Vec::new() }
}

fn kinds(history: &QueueHistory) -> Vec<Kind> {
    let mut verdict = Verdict::default();
    super::check(history, &mut verdict);
    verdict.anomalies.iter().map(|anomaly| anomaly.kind).collect()
}

fn of(deliveries: &[Delivery]) -> Vec<Kind> {
    kinds(&history(deliveries))
}

#[test]
fn a_passed_record_needs_an_acceptance_that_may_count() {
    assert_eq!(of(&[held(0, 0, 10, Release, Confirmed(11)), held(1, 12, 20, Accept, Confirmed(21))]), []);
    assert_eq!(of(&[held(0, 0, 10, Accept, Unknown)]), []);
    assert_eq!(of(&[]), [Kind::LostRecord]);
    assert_eq!(of(&[held(0, 0, 10, Accept, Refused)]), [Kind::LostRecord]);
    assert_eq!(of(&[held(0, 0, 10, Release, Confirmed(11))]), [Kind::LostRecord]);
    assert_eq!(kinds(&QueueHistory { starts: [(0, 0)].into(), ..history(&[]) }), [], "the record still waits");
}

#[test]
fn locks_of_one_leader_do_not_overlap() {
    let (first, second) = (held(0, 0, 50, Accept, Refused), held(1, 20, 60, Accept, Confirmed(61)));
    assert_eq!(of(&[first, second]), [Kind::TwoHolders]);
    assert_eq!(of(&[first, Delivery { leader_epoch: Some(4), ..second }]), [], "a new leader knows no locks");
    assert_eq!(of(&[Delivery { leader_epoch: None, ..first }, second]), [], "the first session broke");
    let (hung, next) = (held(0, 0, 9_000, Accept, Refused), held(1, LOCK_MS, 9_000, Accept, Confirmed(9_001)));
    assert_eq!(of(&[hung, next]), [], "the first lock expired");
}

#[test]
fn a_confirmed_record_does_not_return() {
    let again = held(1, 30, 40, Accept, Confirmed(41));
    assert_eq!(of(&[held(0, 0, 10, Accept, Confirmed(11)), again]), [Kind::ConfirmedReturned]);
    assert_eq!(of(&[held(0, 0, 10, Reject, Confirmed(11)), again]), [Kind::ConfirmedReturned]);
    assert_eq!(of(&[held(0, 0, 10, Accept, Unknown), again]), []);
    assert_eq!(of(&[held(0, 0, 10, Accept, Confirmed(50)), again]), [], "the fetch began before the confirmation");
}

#[test]
fn a_dead_record_has_a_letter_and_may_have_two() {
    let rejected = held(0, 0, 10, Reject, Confirmed(11));
    let exhausted = Delivery { count: DELIVERIES_MAX, ack: None, ..rejected };
    for dead in [rejected, exhausted] {
        assert_eq!(of(&[dead]), [Kind::LostDeadLetter]);
        assert_eq!(kinds(&QueueHistory { dead_letters: vec![VALUE, VALUE], ..history(&[dead]) }), []);
    }
    let late = held(0, 0, 9_000, Reject, Confirmed(9_001));
    assert_eq!(of(&[late, held(1, LOCK_MS, 4_000, Accept, Confirmed(4_001))]), [], "the record was finished before");
}

#[test]
fn deliveries_and_letters_have_the_bytes_of_the_log() {
    let accepted = held(0, 0, 10, Accept, Confirmed(11));
    assert_eq!(of(&[Delivery { value: None, ..accepted }]), [Kind::Corrupt]);
    assert_eq!(of(&[Delivery { value: Some(Value(8)), ..accepted }]), [Kind::InconsistentOffset]);
    assert_eq!(kinds(&QueueHistory { dead_letters: vec![Some(Value(8))], ..history(&[accepted]) }), [Kind::Corrupt]);
}

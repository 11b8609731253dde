//! Reports of delays and verdicts on slow brokers, in the form in which heartbeats and their responses carry them.

use highwater_ids::{BrokerEpoch, BrokerId};
use highwater_metadata::slow_broker::{DelayReport, FollowerDelay, Lateness, Pauses, SlowBroker, SlowCause};
use highwater_proto::cluster::{self as proto, delay_report, follower_delay};
use std::time::Duration;

const PAUSES: [(Pauses, delay_report::Pauses); 2] =
    [(Pauses::Frequent, delay_report::Pauses::Frequent), (Pauses::Constant, delay_report::Pauses::Constant)];

const LATENESS: [(Lateness, follower_delay::Lateness); 6] = [
    (Lateness::Prompt, follower_delay::Lateness::Prompt),
    (Lateness::CatchingUp, follower_delay::Lateness::CatchingUp),
    (Lateness::Distant, follower_delay::Lateness::Distant),
    (Lateness::OftenLate, follower_delay::Lateness::OftenLate),
    (Lateness::Late, follower_delay::Lateness::Late),
    (Lateness::VeryLate, follower_delay::Lateness::VeryLate),
];

pub(crate) fn encode_report(report: &DelayReport) -> proto::DelayReport {
    let followers = report.followers.iter().map(|follower| proto::FollowerDelay {
        broker_id: follower.broker.0,
        lateness: LATENESS.iter().find(|(own, _)| *own == follower.lateness).map_or(0, |(_, sent)| *sent as i32),
        delay_micros: micros(follower.delay),
        peers_delay_micros: micros(follower.peers_delay),
        bytes_per_second: follower.bytes_per_second,
    });
    proto::DelayReport {
        is_exempt: report.is_exempt,
        keeps_leading: report.keeps_leading,
        pauses: PAUSES.iter().find(|(own, _)| *own == report.pauses).map_or(0, |(_, sent)| *sent as i32),
        followers: followers.collect(),
        unreached_broker_ids: report.unreached.iter().map(|broker| broker.0).collect(),
    }
}

/// Values that this release does not know blame nobody.
pub(crate) fn decode_report(message: &proto::DelayReport) -> DelayReport {
    let followers = message.followers.iter().map(|one| FollowerDelay {
        broker: BrokerId(one.broker_id),
        lateness: LATENESS.iter().find(|(_, sent)| *sent == one.lateness()).map_or(Lateness::Unknown, |(own, _)| *own),
        delay: duration(one.delay_micros),
        peers_delay: duration(one.peers_delay_micros),
        bytes_per_second: one.bytes_per_second,
    });
    DelayReport {
        is_exempt: message.is_exempt,
        keeps_leading: message.keeps_leading,
        pauses: PAUSES.iter().find(|(_, sent)| *sent == message.pauses()).map_or(Pauses::Rare, |(own, _)| *own),
        followers: followers.collect(),
        unreached: message.unreached_broker_ids.iter().copied().map(BrokerId).collect(),
    }
}

pub(crate) fn encode_verdicts(verdicts: &[SlowBroker]) -> Vec<proto::SlowBroker> {
    let encode = |slow: &SlowBroker| {
        let (delay_micros, peers_delay_micros) = match slow.cause {
            SlowCause::Pauses | SlowCause::Disk | SlowCause::Unreached => (None, 0),
            SlowCause::LateAcks { delay, peers_delay } => (Some(micros(delay)), micros(peers_delay)),
        };
        proto::SlowBroker {
            broker_id: slow.broker.0,
            broker_epoch: slow.epoch.0,
            relapses: slow.relapses,
            delay_micros,
            peers_delay_micros,
            has_slow_disk: slow.cause == SlowCause::Disk,
            is_unreached: slow.cause == SlowCause::Unreached,
        }
    };
    verdicts.iter().map(encode).collect()
}

pub(crate) fn decode_verdicts(messages: &[proto::SlowBroker]) -> Vec<SlowBroker> {
    let decode = |slow: &proto::SlowBroker| SlowBroker {
        broker: BrokerId(slow.broker_id),
        epoch: BrokerEpoch(slow.broker_epoch),
        cause: match slow.delay_micros {
            Some(delay) => {
                SlowCause::LateAcks { delay: duration(delay), peers_delay: duration(slow.peers_delay_micros) }
            }
            None if slow.has_slow_disk => SlowCause::Disk,
            None if slow.is_unreached => SlowCause::Unreached,
            None => SlowCause::Pauses,
        },
        relapses: slow.relapses,
    };
    messages.iter().map(decode).collect()
}

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

fn duration(micros: u32) -> Duration {
    Duration::from_micros(micros.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_and_verdicts_arrive_unchanged() {
        let (broker, delay, peers_delay) = (BrokerId(3), duration(300_000), duration(1_500));
        let all = LATENESS.iter().map(|(own, _)| *own).chain([Lateness::Unknown]);
        let followers = Vec::from_iter(all.map(|lateness| FollowerDelay {
            broker,
            lateness,
            delay,
            peers_delay,
            bytes_per_second: 7,
        }));
        for (pauses, flag) in [(Pauses::Rare, true), (Pauses::Frequent, false), (Pauses::Constant, true)] {
            let (followers, unreached) = (followers.clone(), vec![broker]);
            let report = DelayReport { is_exempt: flag, keeps_leading: !flag, pauses, followers, unreached };
            assert_eq!(decode_report(&encode_report(&report)), report);
        }
        let verdicts =
            [SlowCause::Pauses, SlowCause::Disk, SlowCause::Unreached, SlowCause::LateAcks { delay, peers_delay }]
                .map(|cause| SlowBroker { broker, epoch: BrokerEpoch(9), cause, relapses: 2 });
        assert_eq!(decode_verdicts(&encode_verdicts(&verdicts)), verdicts);
    }
}

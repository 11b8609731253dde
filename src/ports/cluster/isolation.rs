//! Decides when a broker without a quorum closes its client listeners (decision 17).
//!
//! A broker that is cut off does not hear of its fence, and goes on naming itself as a leader. Clients stay with it as
//! long as it responds. But the last broker of a cluster must go on serving, so the broker first asks the other nodes.
//!
//! ```text
//! no quorum ─→ Describe, at all nodes ─┬→ one knows of this broker's fence ─→ closed while that lasts
//!                                      ├→ the silent ones could go on alone ─→ closed for some seconds, again and again
//!                                      └→ neither ─→ open
//! ```
//!
//! The safety of `acks=all` does not rest on this, because a deposed leader completes no such request.

use super::node::ClusterMember;
use futures::future::join_all;
use highwater_client::peers;
use highwater_ids::BrokerId;
use highwater_platform::backoff::Backoff;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between two surveys grows, because during an outage of the controllers each broker asks all others.
const SURVEY_PAUSES: Backoff = Backoff::from_millis(500, 10_000);

/// Between two closings the listeners are open for this many times as long. New clients may have come meanwhile.
const OPEN_TIMES: u32 = 5;

/// The reason why other brokers may lead in the place of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    Fenced { witness: BrokerId },
    MajoritySilent { until: Instant },
}

impl Isolation {
    /// Tells whether the client listeners are closed at this time.
    pub fn holds_at(&self, now: Instant) -> bool {
        match self {
            Isolation::Fenced { .. } => true,
            Isolation::MajoritySilent { until } => now < *until,
        }
    }
}

pub struct IsolationWatch {
    pub node: ClusterMember,
    /// A broker that is cut off is not fenced before this time has passed.
    pub session_timeout: Duration,
    /// `highwater.isolated.close.ms`.
    pub close_time: Duration,
    pub isolation: watch::Sender<Option<Isolation>>,
}

impl IsolationWatch {
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let watching = async {
            loop {
                self.until_stale(true).await;
                tokio::select! {
                    () = self.until_stale(false) => {}
                    () = self.follow_outage() => {}
                }
                self.isolation.send_replace(None);
            }
        };
        tokio::select! {
            () = watching => {}
            () = stopped(&mut stop) => {}
        }
    }

    async fn until_stale(&self, wanted: bool) {
        while self.node.quorum.stale_ms().is_some_and(|ms| Duration::from_millis(ms) > self.session_timeout) != wanted {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn follow_outage(&self) {
        let (mut pauses, mut closed_until) = (SURVEY_PAUSES, None::<Instant>);
        loop {
            // The first pause lets a broker that was only paused hear the controller again.
            sleep(pauses.next_pause()).await;
            let survey = self.survey().await;
            let open_time = if survey.may_have_successors() { self.close_time * OPEN_TIMES } else { Duration::ZERO };
            closed_until.take_if(|until| clock::now() >= *until + open_time);
            if survey.may_have_successors() {
                closed_until.get_or_insert(clock::now() + self.close_time);
            }
            let fenced = survey.witness.map(|witness| Isolation::Fenced { witness });
            self.isolation.send_replace(fenced.or(closed_until.map(|until| Isolation::MajoritySilent { until })));
        }
    }

    async fn survey(&self) -> Survey {
        let (quorum, me) = (&self.node.quorum, self.node.me.node);
        let (image, members) = (quorum.image(), quorum.status().members);
        let mut survey = Survey {
            voters: members.iter().filter(|member| member.voter).map(|member| member.node.node).collect(),
            brokers: image.brokers.keys().copied().filter(|broker| image.is_alive(*broker)).collect(),
            ..Survey::default()
        };
        let calls = members.iter().filter(|member| member.node.node != me).map(async |member| {
            (member.node.node, peers::describe(quorum.connector(), &member.address, self.node.cluster.text()).await)
        });
        for (node, response) in join_all(calls).await {
            match response {
                // An older image may show a fence that has ended since.
                Ok(other) if other.applied_index > image.index.0 && other.fenced_brokers.contains(&me.0) => {
                    survey.witness = Some(node);
                }
                Err(status) if !peers::is_connection_refused(&status) && !peers::is_own_shortage(&status) => {
                    survey.silent.insert(node);
                }
                Ok(_) | Err(_) => {}
            }
        }
        survey
    }
}

/// The result of one call to each other node.
#[derive(Default)]
struct Survey {
    voters: BTreeSet<BrokerId>,
    /// The brokers that were alive when this node lost its quorum.
    brokers: BTreeSet<BrokerId>,
    /// Nodes that may run. A refused connection shows that a node does not.
    silent: BTreeSet<BrokerId>,
    /// A node whose metadata is newer, and shows this broker as fenced.
    witness: Option<BrokerId>,
}

impl Survey {
    /// Whether the silent nodes could elect other leaders. If most brokers respond, the controllers have more likely
    /// failed, and those brokers still replicate to each other.
    fn may_have_successors(&self) -> bool {
        let silent = |nodes: &BTreeSet<BrokerId>| nodes.intersection(&self.silent).count();
        silent(&self.voters) * 2 > self.voters.len() && silent(&self.brokers) * 2 >= self.brokers.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successors_need_most_voters_and_half_of_the_brokers() {
        let nodes = |digits: &str| digits.bytes().map(|digit| BrokerId(digit.into())).collect();
        for (voters, brokers, silent, expected) in [
            ("123", "123", "23", true),
            ("123", "123", "2", false),
            ("12", "12", "2", false),
            ("12345", "12345", "345", true),
            ("789", "123", "789", false),
            ("789", "12", "278", true),
            ("789", "1", "789", false),
            ("123", "123456", "23", false),
        ] {
            let survey =
                Survey { voters: nodes(voters), brokers: nodes(brokers), silent: nodes(silent), witness: None };
            assert_eq!(survey.may_have_successors(), expected, "voters {voters}, brokers {brokers}, silent {silent}");
        }
    }
}

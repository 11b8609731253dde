//! Judges what the command met at the advertised addresses. Pure.

use highwater_platform::address::is_loopback;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{AdvertisedListener, Finding};
use highwater_text::words::listed;
use std::collections::{BTreeMap, BTreeSet};

/// The outcome of dialling one advertised address.
#[derive(Clone, Debug)]
pub(crate) enum Reach {
    /// The broker that advertises the address answers there.
    Right,
    /// The port is open, but these credentials cannot find out who answers.
    Open,
    /// The certificates or the login were refused.
    Refused(String),
    Wrong(String),
    /// No connection could be made.
    Failed(String),
    /// The port took the connection, and did not serve it.
    Broken(String),
}

/// The responses of the bootstrap addresses.
#[derive(Default)]
pub(crate) struct Bootstrap {
    /// The addresses that a client is sent to.
    pub leads_to: BTreeSet<String>,
    pub of_other_clusters: Vec<String>,
    /// The cluster is named by loopback addresses, so the command may run beside a broker and not beside its clients.
    pub is_on_loopback: bool,
    pub is_in_container: bool,
}

type Dialled<'a> = (&'a AdvertisedListener, Reach);

/// The result of dialling every advertised address once.
#[derive(Default)]
pub(crate) struct DialRound {
    pub findings: Vec<Finding>,
    /// The addresses that did not lead to their brokers.
    failed: BTreeSet<String>,
}

impl DialRound {
    pub(crate) fn judge(dialled: &[Dialled<'_>], bootstrap: &Bootstrap) -> DialRound {
        let failed =
            dialled.iter().filter(|(_, to)| matches!(to, Reach::Wrong(_) | Reach::Failed(_) | Reach::Broken(_)));
        DialRound {
            findings: findings(dialled, bootstrap).into_iter().map(|finding| finding.of_check("addresses")).collect(),
            failed: failed.map(|(listener, _)| listener.address.clone()).collect(),
        }
    }

    /// Whether a finding is critical, and an address has failed that did not fail in the previous round. Its broker may
    /// have been opening or closing its ports. In a rolling restart that happens to one broker after the other.
    pub(crate) fn needs_confirmation(&self, previous: &DialRound) -> bool {
        self.findings.iter().any(|finding| finding.severity() == Critical) && !self.failed.is_subset(&previous.failed)
    }
}

fn findings(dialled: &[Dialled<'_>], bootstrap: &Bootstrap) -> Vec<Finding> {
    let mut by_name: BTreeMap<&str, Vec<&Dialled<'_>>> = BTreeMap::new();
    dialled.iter().for_each(|one| by_name.entry(one.0.name.as_str()).or_default().push(one));
    let works = |all: &Vec<&Dialled<'_>>| all.iter().all(|(_, reach)| matches!(reach, Reach::Right | Reach::Open));
    let some_listener_works = by_name.values().any(works);
    let mut found = Vec::new();
    for (name, all) in &by_name {
        // A listener may be meant for another network, unless clients here are sent to it or have no other.
        let is_needed = !some_listener_works || all.iter().any(|(one, _)| bootstrap.leads_to.contains(&one.address));
        // A loopback address that fails in a broker's container is a port that the container's host publishes.
        // The container's own broker may listen on one such port. Any other wrong answer is a mistake.
        let wrong = all.iter().filter(|(_, reach)| matches!(reach, Reach::Wrong(_))).count();
        let is_for_host = bootstrap.is_on_loopback
            && wrong <= usize::from(bootstrap.is_in_container)
            && (some_listener_works || bootstrap.is_in_container)
            && all.iter().all(|(one, reach)| is_loopback(&one.address) && !matches!(reach, Reach::Broken(_)));
        let (mut unreached, mut refused) = (Vec::new(), Vec::new());
        for (AdvertisedListener { broker, address, .. }, reach) in all {
            match reach {
                Reach::Right | Reach::Open => {}
                Reach::Refused(why) => refused.push(format!("broker {broker} at {address} ({why})")),
                Reach::Wrong(why) | Reach::Failed(why) | Reach::Broken(why) => {
                    unreached.push(format!("broker {broker} at {address} ({why})"))
                }
            }
        }
        if !unreached.is_empty() {
            let problem = format!("From here, the listener '{name}' does not lead to {}.", listed(&unreached));
            let advertise = format!(
                "Set listeners.{name}.advertised to the address at which clients reach that broker, and restart it. Or \
                 mend the name, the firewall or the port mapping on the way."
            );
            found.push(match is_needed && !is_for_host {
                true => Finding::new(Critical, problem)
                    .because("Clients here are sent to this address, and cannot use the partitions that are led there.")
                    .mend(advertise),
                false => Finding::new(Note, problem)
                    .because("It may be meant for another network, such as the host of this container.")
                    .mend("Run `highwater doctor` where the clients of this listener run."),
            });
        }
        if !refused.is_empty() {
            found.push(
                Finding::new(
                    if is_needed { Warning } else { Note },
                    format!("The listener '{name}' cannot be used with these client settings: {}.", listed(&refused)),
                )
                .because("Clients with the same CA and credentials fail too.")
                .mend(
                    "Check the file of --client-config, and that each broker's certificate names its advertised host.",
                ),
            );
        }
    }
    if !bootstrap.of_other_clusters.is_empty() {
        found.push(
            Finding::new(
                Warning,
                format!("Another cluster answers at the bootstrap address {}.", listed(&bootstrap.of_other_clusters)),
            )
            .because("Clients that begin there read and write that cluster instead of this one.")
            .mend("Correct --bootstrap, HIGHWATER_BOOTSTRAP or the client settings."),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_confirmed_only_by_one_at_the_same_address() {
        let listeners = [1, 2, 3].map(|broker| AdvertisedListener {
            broker,
            address: format!("node-{broker}:1"),
            ..Default::default()
        });
        let round = |failing: &[i32]| {
            let reach = |broker| if failing.contains(&broker) { Reach::Broken("reset".into()) } else { Reach::Right };
            let dialled = listeners.each_ref().map(|listener| (listener, reach(listener.broker)));
            DialRound::judge(&dialled, &Bootstrap::default())
        };
        assert!(!round(&[]).needs_confirmation(&round(&[2])));
        assert!(round(&[2]).needs_confirmation(&DialRound::default()));
        assert!(!round(&[2]).needs_confirmation(&round(&[2, 3])));
        assert!(round(&[3]).needs_confirmation(&round(&[2])), "a rolling restart has gone on to the next broker");
    }

    #[test]
    fn a_listener_that_fails_is_critical_only_if_clients_here_need_it() {
        let listener =
            |name: &str| AdvertisedListener { name: name.into(), address: format!("{name}:1"), ..Default::default() };
        let (inside, outside) = (listener("inside"), listener("outside"));
        let severities = |of_outside: Reach, leads_to: &str| {
            let dialled = [(&inside, Reach::Failed("no such name".into())), (&outside, of_outside)];
            let bootstrap = Bootstrap { leads_to: [leads_to.to_string()].into(), ..Bootstrap::default() };
            findings(&dialled, &bootstrap).iter().map(Finding::severity).collect::<Vec<_>>()
        };
        assert_eq!(severities(Reach::Right, "outside:1"), [Note]);
        assert_eq!(severities(Reach::Open, "inside:1"), [Critical]);
        assert_eq!(severities(Reach::Wrong("another".into()), ""), [Critical, Critical]);
    }
}

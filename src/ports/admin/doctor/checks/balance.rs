//! Checks that replicas, bytes and leaders are spread evenly over the brokers.
//!
//! Two brokers are compared only if they share a rack, and drained ones are left out. Pinned topics count, although the
//! balancer does not move them.

use crate::doctor::facts::Facts;
use highwater_ids::BrokerId;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Note, Warning};
use highwater_text::quoting::operand;
use highwater_text::words::size;
use std::collections::BTreeMap;

/// Two brokers may differ by this share of the larger load, as `highwater balance plan` allows by default.
const TOLERANCE_PERCENT: u128 = 10;
/// From here on, uneven replicas are a warning.
const WARNING_PERCENT: u128 = 50;
/// Smaller differences between two brokers are not worth a move, or cannot be evened out.
const COUNT_GAP_MIN: u64 = 2;
const BYTES_GAP_MIN: u64 = 1 << 30;
const WARNING_GAP_MIN: u64 = 10;

/// The brokers with the least and the most of something.
struct Spread {
    least: (u64, BrokerId),
    most: (u64, BrokerId),
    /// Their difference, as a share of the larger load.
    percent: u128,
}

pub(crate) fn balance(facts: &Facts) -> Vec<Finding> {
    if facts.stale_ms.is_some() {
        return Vec::new();
    }
    let image = &facts.image;
    let (mut replicas, mut leaders) = (BTreeMap::<BrokerId, u64>::new(), BTreeMap::<BrokerId, u64>::new());
    for partition in image.topics.values().flat_map(|topic| topic.partitions.iter()) {
        // Failures and moves skew the numbers for a while, and the balancer waits for their end too.
        if partition.leader.is_none() || partition.is_under_replicated() || partition.reassignment.is_some() {
            return Vec::new();
        }
        partition.replicas.iter().for_each(|broker| *replicas.entry(*broker).or_default() += 1);
        partition.leader.iter().for_each(|broker| *leaders.entry(*broker).or_default() += 1);
    }
    let bytes: BTreeMap<BrokerId, u64> =
        facts.of_nodes().map(|node| (BrokerId(node.node), node.replica_bytes)).collect();
    // Replicas are spread over racks first, so the brokers of a small rack rightly hold more than others.
    let mut racks: BTreeMap<Option<&str>, Vec<BrokerId>> = BTreeMap::new();
    for (id, broker) in image.brokers.iter().filter(|(_, broker)| broker.takes_replicas()) {
        racks.entry(broker.registration.rack.as_deref()).or_default().push(*id);
    }
    let worst = |load: &dyn Fn(&BrokerId) -> Option<u64>, gap_min| {
        let spreads =
            racks.values().filter_map(|rack| spread(rack.iter().filter_map(|id| Some((load(id)?, *id))).collect()));
        let uneven =
            spreads.filter(|spread| spread.percent > TOLERANCE_PERCENT && spread.most.0 - spread.least.0 >= gap_min);
        uneven.max_by_key(|spread| spread.percent)
    };
    // A broker that avoids leading has a finding of its own.
    let judges_leaders = facts.of_nodes().all(|node| !node.avoids_leading);
    let busiest = busiest_leader(facts).filter(|_| judges_leaders);
    let of_leaders = worst(&|id| Some(leaders.get(id).copied().unwrap_or(0)), COUNT_GAP_MIN);
    let uneven = [
        ("Replicas", worst(&|id| Some(replicas.get(id).copied().unwrap_or(0)), COUNT_GAP_MIN)),
        ("Bytes", worst(&|id| bytes.get(id).copied(), BYTES_GAP_MIN)),
        ("Leaders", of_leaders.filter(|_| judges_leaders && busiest.is_none())),
    ];
    let findings = uneven.into_iter().filter_map(|(what, spread)| {
        let Spread { least, most, percent } = spread?;
        let is_severe = what == "Replicas" && percent >= WARNING_PERCENT && most.0 - least.0 >= WARNING_GAP_MIN;
        let [few, many] = [least.0, most.0].map(|load| if what == "Bytes" { size(load) } else { load.to_string() });
        let problem =
            format!("{what} are spread unevenly: broker {} has {many}, and broker {} has {few}.", most.1, least.1);
        Some(
            Finding::new(if is_severe { Warning } else { Note }, problem)
                .because("The busiest broker limits the whole cluster.")
                .mend("Look at the plan. `highwater balance apply` carries it out.")
                .run("highwater balance plan"),
        )
    });
    findings.chain(busiest).collect()
}

/// Finds a broker that leads far more than its share of the users' partitions. Racks are no excuse for that, because
/// any replica can lead.
fn busiest_leader(facts: &Facts) -> Option<Finding> {
    #[derive(Default)]
    struct Load<'a> {
        led: u32,
        hosted: u32,
        fair_share: f64,
        /// A topic in which the broker leads in place of the preferred replica.
        stands_in: Option<&'a str>,
    }
    let (image, mut loads) = (&facts.image, BTreeMap::<BrokerId, Load<'_>>::new());
    for topic in image.topics.values().filter(|topic| !topic.name.starts_with("__")) {
        for partition in &topic.partitions {
            let able = || partition.replicas.iter().filter(|id| !image.is_draining(**id));
            for id in able() {
                let (load, leads) = (loads.entry(*id).or_default(), partition.leader == Some(*id));
                load.hosted += 1;
                load.led += u32::from(leads);
                load.fair_share += 1.0 / able().count() as f64;
                if leads && able().next() != Some(id) {
                    load.stands_in = Some(&topic.name);
                }
            }
        }
    }
    let excess = |load: &Load<'_>| (f64::from(load.led) - load.fair_share).round() as u64;
    let (id, load) =
        loads.iter().filter(|(_, load)| excess(load) > COUNT_GAP_MIN).max_by_key(|(_, load)| excess(load))?;
    let severity = match f64::from(load.led) / load.fair_share {
        ..1.5 => return None,
        ratio if excess(load) >= WARNING_GAP_MIN && (ratio > 2.1 || load.led == load.hosted) => Warning,
        _ => Note,
    };
    let finding = Finding::new(severity, format!("Broker {id} leads {} of its {} partitions.", load.led, load.hosted))
        .because("It serves all their clients, and limits the whole cluster.");
    Some(match load.stands_in {
        Some(topic) => finding
            .mend("Elect the preferred replicas. With auto.leader.rebalance.enable that happens by itself.")
            .run(format!("highwater topic elect {}", operand(topic))),
        None => {
            finding.mend("Look at the plan. `highwater balance apply` carries it out.").run("highwater balance plan")
        }
    })
}

fn spread(loads: Vec<(u64, BrokerId)>) -> Option<Spread> {
    let (least, most) = (*loads.iter().min()?, *loads.iter().max()?);
    Some(Spread { least, most, percent: (u128::from(most.0 - least.0) * 100).checked_div(most.0.into())? })
}

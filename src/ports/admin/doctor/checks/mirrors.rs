//! Checks that links copy their topics.

use crate::doctor::facts::Facts;
use highwater_metadata::image::mirrors::MirrorState;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Note, Warning};
use highwater_text::quoting::operand;
use highwater_text::words::listed;
use std::collections::BTreeSet;

pub(crate) fn links(facts: &Facts) -> Vec<Finding> {
    let (image, mut findings) = (&facts.image, Vec::new());
    for link in image.mirrors.links.values() {
        let (name, status) = (&link.name, format!("highwater mirror status {}", operand(&link.name)));
        let topics = image.mirrors.topics_of(name).filter_map(|(id, topic)| Some((&image.topic(id)?.name, topic)));
        let topics = Vec::from_iter(topics);
        for (topic, trouble) in topics.iter().filter_map(|(name, topic)| Some((name, topic.trouble(name)?))) {
            let stopped = Finding::new(Warning, format!("Link {name} no longer keeps {topic} equal to its source."));
            let stopped = stopped.because("A failover would lose the newer records.");
            findings.push(stopped.mend(format!("Decide what to keep: {trouble}.")).run(&status));
        }
        let problems = facts.of_nodes().flat_map(|node| &node.link_problems).filter(|problem| problem.link == *name);
        for problem in BTreeSet::from_iter(problems.map(|problem| &problem.problem)) {
            findings.push(
                Finding::new(Warning, format!("Link {name}: {problem}."))
                    .because("The two clusters drift apart while this lasts.")
                    .mend("Remove the cause. The link keeps trying by itself.")
                    .run(&status),
            );
        }
        let paused = topics.iter().filter(|(_, topic)| topic.state == MirrorState::Paused).map(|(name, _)| name);
        let paused = Vec::from_iter(paused);
        if !paused.is_empty() {
            findings.push(
                Finding::new(Note, format!("Link {name} is paused for {}.", listed(paused)))
                    .because("The source's retention may delete records before they are copied.")
                    .mend("Resume the link.")
                    .run(format!("highwater mirror resume {}", operand(name))),
            );
        }
    }
    findings
}

//! Tells what a redrive did or would do, and which other consumers get its records.

use crate::cluster_access::ClusterAccess;
use crate::output::{self, Format};
use crate::waiting_letters;
use highwater_proto::admin::ListLagsRequest;
use highwater_proto::admin::traffic_client::TrafficClient;
use highwater_text::amounts::thousands;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const OTHER_GROUPS_MAX: u32 = 50;

#[derive(Debug, Default)]
pub(crate) struct Report {
    pub group: String,
    pub dead_letter_topic: String,
    pub is_executed: bool,
    pub is_interrupted: bool,
    /// The run ended before its last letter: by a failure, an interruption or `--max`.
    pub has_unread: bool,
    /// Letters that repeat an earlier one.
    pub duplicates: u64,
    /// Letters that a job with `--revive` has used.
    pub revived: u64,
    /// Letters whose record or topic is gone.
    pub missing: u64,
    /// Records of the dead-letter topic that are no letters of this group.
    pub foreign: u64,
    /// Letters that `--skip-refused` passed.
    pub refused: u64,
    /// Records of the dead-letter topic that were deleted before a run read them.
    pub deleted: u64,
    /// Dead records whose letters are not written yet; `None` if the admin port does not tell.
    pub waiting: Option<u64>,
    pub topics: BTreeMap<String, TopicReport>,
}

#[derive(Debug, Default)]
pub(crate) struct TopicReport {
    records: u64,
    is_compacted: bool,
    /// The group has no start in the topic yet, and may choose one behind these records.
    pub is_skipped: bool,
    /// The other groups that read the topic; `None` if the admin port does not tell.
    other_groups: Option<Vec<String>>,
}

impl Report {
    pub(crate) fn add(&mut self, topic: &str, records: u64, is_compacted: bool) {
        if records > 0 {
            let report = self.topics.entry(topic.to_string()).or_default();
            (report.records, report.is_compacted) = (report.records + records, is_compacted);
        }
    }

    pub(crate) fn sent(&self) -> u64 {
        self.topics.values().map(|topic| topic.records).sum()
    }

    /// Asks the admin port, if the command knows one and may use it. Groups with `ignored_prefix` are left out.
    pub(crate) async fn find_other_groups(&mut self, access: &ClusterAccess, ignored_prefix: &str) {
        if self.topics.is_empty() || access.admin.is_empty() {
            return;
        }
        let Ok(mut client) = access.admin().await.map(TrafficClient::new) else { return };
        for (topic, report) in &mut self.topics {
            let request = ListLagsRequest { topic: topic.clone(), limit: OTHER_GROUPS_MAX, ..Default::default() };
            let Ok(listed) = client.list_lags(request).await else { return };
            let names = listed.into_inner().groups.into_iter().filter_map(|trend| Some(trend.group?.name));
            let others = names.filter(|name| *name != self.group && !name.starts_with(ignored_prefix));
            report.other_groups = Some(others.collect());
        }
    }

    /// Asks the admin port, if the command knows one and may use it.
    pub(crate) async fn find_waiting_letters(&mut self, access: &ClusterAccess) {
        if access.admin.is_empty() {
            return;
        }
        let described = waiting_letters::describe(access, &self.group).await.ok().flatten();
        let queue = described.and_then(|group| group.queue).filter(|queue| !queue.archiving_unknown);
        self.waiting = queue.map(|queue| queue.archiving);
    }

    pub(crate) fn print(&self, format: Format) -> anyhow::Result<()> {
        match format {
            Format::Json => output::json(&self.to_json())?,
            Format::Table => self.lines().into_iter().try_for_each(output::line)?,
        }
        self.warn();
        Ok(())
    }

    fn warn(&self) {
        let group = &self.group;
        for (topic, _) in self.topics.iter().filter(|(_, report)| report.is_skipped) {
            let advice = match self.is_executed {
                true => "To give it the whole topic, set the group's config to earliest before its workers subscribe",
                false => "Subscribe its workers to the topic first, until `highwater group describe` lists it",
            };
            output::note(&format!(
                "warning: group {group} does not read topic {topic} yet. It will start there by its \
                 share.auto.offset.reset, and so may skip these records. {advice}"
            ));
        }
        if let Some(waiting) = self.waiting.filter(|waiting| *waiting > 0) {
            output::note(&format!(
                "warning: {} dead records of group {group} have no letters yet, so this run leaves them out. If they \
                 stay, `highwater group describe` names the problem",
                thousands(waiting)
            ));
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let (sent, get) = if self.is_executed { ("sent", "gets") } else { ("would send", "would get") };
        for (topic, report) in &self.topics {
            lines.push(format!(
                "{sent} {} records to topic {topic}, as new records at its end",
                thousands(report.records)
            ));
            let known = match report.other_groups.as_deref() {
                None => String::new(),
                Some([]) => "; no other group has offsets there".to_string(),
                Some(groups) => format!(", such as the groups {}", groups.join(", ")),
            };
            lines.push(format!("  every other consumer of {topic} {get} them too{known}"));
            if report.is_compacted {
                lines.push(format!(
                    "  warning: {topic} is compacted, so these records replace newer values of their keys"
                ));
            }
        }
        if self.topics.is_empty() && !self.has_unread && self.refused == 0 {
            lines.push(format!("group {} has no new records to send in {}", self.group, self.dead_letter_topic));
        }
        let skipped = [
            (self.missing, "letters whose record or topic is gone"),
            (self.refused, "letters that were refused"),
            (self.revived, "letters that a job with --revive has used or passed; --include-revived sends them"),
            (self.duplicates, "letters that repeat an earlier one"),
            (self.foreign, "records that are no letters of this group"),
        ];
        let skipped = skipped.into_iter().filter(|(count, _)| *count > 0);
        lines.extend(skipped.map(|(count, kind)| format!("skipped {} {kind}", thousands(count))));
        if self.has_unread {
            lines.push(format!("{} has further records that this run did not get to", self.dead_letter_topic));
        }
        if !self.is_executed && !self.topics.is_empty() {
            lines.push("nothing was changed; --execute sends these records".to_string());
        }
        lines
    }

    fn to_json(&self) -> Value {
        let topic = |(topic, report): (&String, &TopicReport)| {
            json!({
                "topic": topic, "records": report.records, "other_groups": report.other_groups,
                "compacted": report.is_compacted, "group_may_skip": report.is_skipped,
            })
        };
        json!({
            "group": self.group, "dead_letter_topic": self.dead_letter_topic, "executed": self.is_executed,
            "interrupted": self.is_interrupted, "sent": self.sent(), "duplicates": self.duplicates,
            "refused": self.refused, "complete": !self.has_unread, "deleted": self.deleted,
            "waiting_dead_letters": self.waiting, "revived": self.revived,
            "missing": self.missing, "foreign": self.foreign, "topics": self.topics.iter().map(topic).collect::<Value>(),
        })
    }
}

//! The outcome of `highwater mirror verify`, and how it is printed.

use crate::output::{self, Format};
use highwater_proto::admin::{MirrorCompared, MirrorRemark};
use highwater_text::amounts;
use highwater_text::amounts::thousands;
use highwater_text::words::{counted, listed};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct Totals {
    pub partitions: u64,
    pub batches: u64,
    pub records: u64,
    pub bytes: u64,
    pub compacted_records: u64,
    pub live_keys: u64,
    /// Offsets that the source has deleted and this cluster has not.
    pub copy_only_offsets: u64,
    /// Offsets that a running link's source got during the comparison.
    pub newer_offsets: u64,
    pub compared: MirrorCompared,
    /// Topic, partition, offset and problem.
    pub differences: Vec<(String, i32, i64, String)>,
    pub other_differences: Vec<MirrorRemark>,
    pub unchecked: Vec<MirrorRemark>,
    pub notes: Vec<MirrorRemark>,
}

pub(crate) fn remark(subject: impl Into<String>, text: impl Into<String>) -> MirrorRemark {
    MirrorRemark { subject: subject.into(), text: text.into() }
}

impl Totals {
    /// Prints the outcome. Fails unless something was compared, nothing differs, and nothing was left unchecked.
    pub(crate) fn report(mut self, link: &str, format: Format) -> anyhow::Result<()> {
        self.differences.sort();
        if self.partitions == 0 {
            self.unchecked.push(remark("records", "no partition was compared"));
        } else if self.batches == 0 && self.copy_only_offsets > 0 {
            self.unchecked.push(remark("records", "the source has deleted all records that were copied"));
        }
        let counts = [
            (self.copy_only_offsets, "offsets are deleted at the source, and not compared"),
            (self.newer_offsets, "offsets came to the source meanwhile, and are not compared"),
            (self.compacted_records, "records are compacted away on one side only"),
        ];
        for (count, text) in counts.into_iter().filter(|(count, _)| *count > 0) {
            self.notes.push(remark("records", format!("{} {text}", thousands(count))));
        }
        match format {
            Format::Json => output::json(&self.json(link))?,
            Format::Table => self.print()?,
        }
        let partitions = BTreeSet::from_iter(self.differences.iter().map(|(topic, index, ..)| (topic, index))).len();
        let partitions = (partitions > 0).then(|| counted(partitions as u64, "partition"));
        let differing = Vec::from_iter(partitions.into_iter().chain(subjects(&self.other_differences)));
        anyhow::ensure!(differing.is_empty(), "the copy differs from the source in {}", listed(differing));
        anyhow::ensure!(self.unchecked.is_empty(), "could not compare {}", listed(subjects(&self.unchecked)));
        Ok(())
    }

    fn json(&self, link: &str) -> Value {
        let differences = self.differences.iter().map(|(topic, partition, offset, problem)| {
            json!({ "topic": topic, "partition": partition, "offset": offset, "problem": problem })
        });
        let remarks = |all: &[MirrorRemark]| {
            Value::from_iter(all.iter().map(|one| json!({ "subject": one.subject, "problem": one.text })))
        };
        // Programs test `differences` for emptiness, so it lists the differences outside of partitions too.
        let others = self.other_differences.iter().map(|one| {
            json!({ "topic": null, "partition": null, "offset": null, "subject": one.subject, "problem": one.text })
        });
        json!({
            "link": link, "partitions": self.partitions, "batches": self.batches, "records": self.records,
            "bytes": self.bytes, "compacted_records": self.compacted_records, "live_keys": self.live_keys,
            "topic_configs": self.compared.configs, "groups": self.compared.groups, "acls": self.compared.acls,
            "schema_versions": self.compared.schema_versions,
            "differences": Value::from_iter(differences.chain(others)),
            "unchecked": remarks(&self.unchecked), "notes": remarks(&self.notes),
        })
    }

    fn print(&self) -> anyhow::Result<()> {
        for (topic, partition, offset, problem) in &self.differences {
            output::line(format!("{topic}-{partition} differs at offset {offset}: {problem}"))?;
        }
        let kinds = [("differs", &self.other_differences), ("not compared", &self.unchecked), ("note", &self.notes)];
        for (kind, remarks) in kinds {
            remarks.iter().try_for_each(|one| output::line(format!("{kind}: {}: {}", one.subject, one.text)))?;
        }
        let is_equal = self.differences.is_empty() && self.other_differences.is_empty() && self.unchecked.is_empty();
        output::line(format!(
            "{}: {} records, {}, in {}; {} live keys; the configs of {}; the offsets of {}; {}{}",
            if is_equal { "no difference" } else { "compared" },
            thousands(self.records),
            amounts::bytes(self.bytes),
            counted(self.partitions, "partition"),
            thousands(self.live_keys),
            counted(self.compared.configs, "topic"),
            counted(self.compared.groups, "group"),
            counted(self.compared.acls, "ACL"),
            self.compared
                .schema_versions
                .map(|count| format!("; {}", counted(count, "schema version")))
                .unwrap_or_default(),
        ))
    }
}

fn subjects(remarks: &[MirrorRemark]) -> BTreeSet<String> {
    remarks.iter().map(|remark| remark.subject.clone()).collect()
}

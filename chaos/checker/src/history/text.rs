//! Writes a history as text, for the person who looks into an anomaly.

use super::{Hang, History, OffsetSighting, Outcome, Ownership, Sample};

impl History {
    /// Writes one line for each operation. The lines of a client are in the order in which its operations began.
    pub fn write(&self, out: &mut impl std::io::Write) -> std::io::Result<()> {
        writeln!(out, "# send: sent_ms done_ms value place outcome")?;
        for send in &self.sends {
            let outcome = match send.outcome {
                Outcome::Unknown => "unknown".to_string(),
                Outcome::Failed => "failed".to_string(),
                Outcome::Acked(offset) => format!("acked {offset}"),
            };
            let (place, value) = (self.place(send.place), send.value);
            writeln!(out, "send {} {} {value} {place} {outcome}", send.sent_ms, send.done_ms)?;
        }
        writeln!(out, "# read: reader at_ms place offset value")?;
        let (committed, uncommitted) = (&self.transactions.committed, &self.transactions.uncommitted);
        let others = [&self.last].into_iter().chain(committed.all()).chain(uncommitted.all());
        for reader in self.readers.iter().chain(&self.members).chain(others) {
            for read in &reader.reads {
                let value = read.value.map_or_else(|| "corrupt".to_string(), |value| value.to_string());
                let place = self.place(read.place);
                writeln!(out, "read {} {} {place} {} {value}", reader.name, read.at_ms, read.offset)?;
            }
            for (at, what) in &reader.resets {
                writeln!(out, "reset {} {at} {what}", reader.name)?;
            }
        }
        for Sample { place, from, is_read_committed, began_ms, reads, reset } in &self.samples {
            let (place, offsets): (_, Vec<i64>) = (self.place(*place), reads.iter().map(|read| read.offset).collect());
            writeln!(out, "sample {began_ms} {place} {from} read_committed={is_read_committed} {offsets:?} {reset:?}")?;
        }
        for OffsetSighting { group, place, offset, log_end, at_ms } in &self.offset_sightings {
            writeln!(out, "mirrored-offset {at_ms} {group} {} {offset} end {log_end}", self.place(*place))?;
        }
        for commit in &self.commits {
            let done = commit.done_ms.map_or_else(|| "refused".to_string(), |ms| ms.to_string());
            let (member, place) = (&self.members[commit.member].name, self.place(commit.place));
            writeln!(out, "commit {member} {} {done} {place} {}", commit.asked_ms, commit.offset)?;
        }
        for Ownership { member, place, from_ms, until_ms, end, began } in &self.ownerships {
            let (member, place) = (&self.members[*member].name, self.place(*place));
            writeln!(out, "owned {member} {from_ms} {until_ms} {place} {end:?} {began:?}")?;
        }
        for Hang { member, is_meant, from_ms, until_ms } in &self.hangs {
            let why = if *is_meant { "told" } else { "held up" };
            writeln!(out, "hung {} {from_ms} {until_ms} {why}", self.members[*member].name)?;
        }
        for (place, offset) in self.committed.iter().chain(&self.transactions.offsets) {
            writeln!(out, "committed {} {offset}", self.place(*place))?;
        }
        for (place, offset) in &self.high_watermarks {
            writeln!(out, "high-watermark {} {offset}", self.place(*place))?;
        }
        for write in &self.table.writes {
            let (place, row) = (self.place(write.place), write.row);
            writeln!(out, "key {} {} {place} {} {:?}", row.key, write.sent_ms, row.content, write.fate)?;
        }
        for delivery in &self.queue.deliveries {
            writeln!(out, "delivery {delivery}")?;
        }
        for letter in &self.queue.dead_letters {
            writeln!(out, "dead-letter {}", letter.map_or_else(|| "corrupt".to_string(), |value| value.to_string()))?;
        }
        self.write_transactions(out)?;
        out.flush()
    }

    fn write_transactions(&self, out: &mut impl std::io::Write) -> std::io::Result<()> {
        for transaction in &self.transactions.all {
            write!(out, "{transaction}")?;
            for send in &transaction.sends {
                write!(out, "; {} {} {:?}", send.value, self.place(send.place), send.outcome)?;
            }
            for (_, row) in &transaction.rows {
                write!(out, "; key {} {}", row.key, row.content)?;
            }
            let polled: Vec<i64> = transaction.polls.iter().map(|read| read.offset).collect();
            writeln!(out, "; polled {polled:?}")?;
        }
        Ok(())
    }
}

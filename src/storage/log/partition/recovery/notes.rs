//! Compares the notes of damage and compaction with the log that was found.

use super::steps::Recovery;
use crate::damage::Damage;
use crate::error::ReadError;
use crate::partition::log::Opened;
use crate::partition::scrub::first_damage;
use crate::partition::view::View;
use highwater_platform::disk;

impl Recovery<'_> {
    /// Brings the notes beside the log in line with the log that was found: its compaction, and the damage that an
    /// earlier run noted, as far as it is still there.
    pub(super) fn with_notes(&self, mut opened: Opened, noted: Option<Damage>) -> Result<Opened, ReadError> {
        let end = opened.log_end;
        opened.compaction = self.compaction.within(end);
        if opened.compaction != self.compaction {
            self.offline_if_failed(opened.compaction.store(self.folder))?;
        }
        let noted = noted.map(|damage| Damage { from: damage.from.min(end), to: damage.to.min(end), ..damage });
        let noted = match noted {
            Some(damage) if !damage.is_cut() => self.remaining_damage(&opened, damage)?,
            other => other,
        };
        opened.damage = opened.damage.into_iter().chain(noted).min_by_key(Damage::rank);
        Ok(opened)
    }

    /// Returns the part of the noted damage that is still there. The note may be older than a repair, or have come back
    /// after a power loss. Believing it then would give up good records.
    fn remaining_damage(&self, opened: &Opened, noted: Damage) -> Result<Option<Damage>, ReadError> {
        let Opened { segments, log_start, log_end, epochs, .. } = opened;
        let first = segments.partition_point(|s| s.base <= noted.from).saturating_sub(1);
        for segment in segments[first..].iter().take_while(|s| s.base < noted.to && s.size() > 0) {
            // The bytes may have been filled in and not been synced, or the earlier run has ended with a failed sync.
            let file = segment.log.get()?;
            self.agree_with_disk(&file)?;
            file.drop_cached_pages()?;
        }
        // Those syncs may have met a failed write-back.
        if let Some(lost) = Damage::load(self.folder)?.filter(Damage::is_cut) {
            return Ok(Some(Damage { from: *log_end, to: *log_end, ..lost }));
        }
        let gaps_end = opened.compaction.gaps_end;
        let view = View { segments: segments.clone(), log_start: *log_start, gaps_end, epochs: epochs.clone() };
        match first_damage(&view, noted.from, noted.to, *log_end) {
            Ok(Some(left)) => return Ok(Some(Damage { from: left.from, to: left.to.max(noted.to), ..noted })),
            Ok(None) => {}
            Err(ReadError::Disk(error)) if disk::is_transient(&error) => return Err(error.into()),
            Err(_) => return Ok(Some(noted)),
        }
        logging::info!(
            folder = %self.folder.display(), from = %noted.from, to = %noted.to,
            "the records that were noted as damaged are good again"
        );
        self.offline_if_failed(Damage::remove_note(self.folder))?;
        Ok(None)
    }
}

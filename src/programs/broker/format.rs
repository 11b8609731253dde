//! The format of a data directory, as the field `version` of `meta.json` states it.
//!
//! A release refuses a format that it does not know. So a node raises the format before it writes anything that an
//! older release would misread, and lowers it once that is gone.
//!
//! | format | the directory |
//! |---|---|
//! | 1 | has no journal of this run |
//! | 2 | may have records that are only in a journal |
//! | 3 and up | belongs to a cluster that is, or is about to be, at the feature level two above the format |
//!
//! A raised format is stored as text: the number, a colon, and advice for the operator. Older releases print that text
//! when they refuse it. Those up to 0.2.0 do so because they expect a number.

use highwater_metadata::levels::Level;
use serde::{Deserialize, Serialize};

const LEVEL_ABOVE_FORMAT: i16 = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Format {
    Number(u32),
    WithAdvice(String),
}

impl Format {
    /// A node copies its cluster's metadata before it knows the level. It lowers the format afterwards if it can.
    pub(crate) fn of_new_directory() -> Format {
        Format::of(Level::newest(), false)
    }

    /// Release 0.1.0 ignores a journal, and writes other records in the place of those in it. Release 0.4 ignores levels.
    pub(crate) fn of(level: Level, has_journal: bool) -> Format {
        let version = env!("CARGO_PKG_VERSION");
        if level > Level::UNANNOUNCED_MAX {
            Format::WithAdvice(format!(
                "{}: this node needs Highwater {} or later, because its cluster is at feature level {level} or was being \
                 finalized. This directory is NOT lost. Start {version} on it. If `highwater cluster upgrade status` then \
                 shows a lower level, an older release can open it again",
                level.0 - LEVEL_ABOVE_FORMAT,
                level.first_release()
            ))
        } else if has_journal {
            Format::WithAdvice(format!(
                "2: Highwater {version} was not stopped cleanly, and its journal may hold the only copy of records. This \
                 directory is NOT lost. Start {version} on it and stop it with SIGTERM; then an older release can open it"
            ))
        } else {
            Format::Number(1)
        }
    }

    /// Returns the level that a release needs to open the directory; at least 4.
    pub(crate) fn needed_level(&self) -> Level {
        let level = self.number().and_then(|number| i16::try_from(number).ok()?.checked_add(LEVEL_ABOVE_FORMAT));
        Level(level.unwrap_or(i16::MAX)).max(Level::UNANNOUNCED_MAX)
    }

    /// Returns what the operator should do, if this release cannot read the format.
    pub(crate) fn refusal(&self) -> Option<String> {
        (self.number() == Some(0) || self.needed_level() > Level::newest()).then(|| match self {
            Format::Number(number) => {
                format!("{number}: start the release that wrote it, and look into its changelog for a way back")
            }
            Format::WithAdvice(text) => text.escape_debug().to_string(),
        })
    }

    fn number(&self) -> Option<u32> {
        match self {
            Format::Number(number) => Some(*number),
            Format::WithAdvice(text) => text.split_once(':')?.0.parse().ok(),
        }
    }
}

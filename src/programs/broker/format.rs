//! The format of a data directory, as the field `version` of `meta.json` states it.
//!
//! A release refuses a format that it does not know. So a node raises the format before it writes anything that an
//! older release would misread.
//!
//! | format | the directory | written by |
//! |---|---|---|
//! | 1 | has no journal of its last run | 0.1 to 0.5 |
//! | 2 | may have records that are only in a journal | 0.3 to 0.5 |
//! | 3 and up | belongs to a cluster that is, or is about to be, at the feature level two above the format | 0.5 and later |
//!
//! A format above 1 is stored as text: the number, a colon, and advice for the operator. Older releases print that text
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
        Format::of(Level::newest())
    }

    pub(crate) fn of(level: Level) -> Format {
        Format::WithAdvice(format!(
            "{}: this node needs Highwater {} or later, because its cluster is at feature level {level} or was being \
             finalized. This directory is NOT lost. Start {} on it. If `highwater cluster upgrade status` then shows a \
             lower level, an older release can open it again",
            level.0 - LEVEL_ABOVE_FORMAT,
            level.first_release(),
            env!("CARGO_PKG_VERSION")
        ))
    }

    /// Returns the level that a release needs to open the directory. It is below the oldest for formats 1 and 2.
    pub(crate) fn needed_level(&self) -> Level {
        let level = self.number().and_then(|number| i16::try_from(number).ok()?.checked_add(LEVEL_ABOVE_FORMAT));
        Level(level.unwrap_or(i16::MAX))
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

//! The terms of a comparison. It asks whether a reader can read a writer's data, but its messages go from the old
//! schema to the new one.

use crate::flaw::{Flaw, brief};
use std::fmt::Display;

/// The most breaks that one comparison names.
pub const BREAKS_MAX: usize = 200;
/// The only break of a comparison that reached a limit.
pub(crate) const NOT_COMPARED: &str = "the schemas are too intricate to be compared, so the change may be safe; if you \
                                       are sure of that, register it under the level NONE";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads the old one's data.
    Backward,
    /// The old schema reads the new one's data.
    Forward,
}

impl Direction {
    pub(crate) fn pick<T>(self, backward: T, forward: T) -> T {
        if self == Direction::Backward { backward } else { forward }
    }

    /// Returns "int became string".
    pub(crate) fn became(self, writer: impl Display, reader: impl Display) -> String {
        let (writer, reader) = (writer.to_string(), reader.to_string());
        let (old, new) = self.pick((&writer, &reader), (&reader, &writer));
        format!("{} became {}", brief(old), brief(new))
    }

    /// Returns the verb for something that only the reader has.
    pub(crate) fn only_in_reader(self) -> &'static str {
        self.pick("added", "removed")
    }

    pub(crate) fn only_in_writer(self) -> &'static str {
        self.pick("removed", "added")
    }
}

/// Adds the breaks of a part, with the part's name in front of their paths.
pub(crate) fn add(all: &mut Vec<Flaw>, part: &str, more: Vec<Flaw>) {
    for flaw in more.into_iter().take(BREAKS_MAX.saturating_sub(all.len())) {
        let flaw = flaw.within(part);
        if !all.contains(&flaw) {
            all.push(flaw);
        }
    }
}

pub(crate) fn one(problem: impl AsRef<str>) -> Vec<Flaw> {
    vec![Flaw::new(problem)]
}

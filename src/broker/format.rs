//! The format of a data directory, as the field `version` of `meta.json` states it.
//!
//! A release refuses a format that it does not know. So a node raises the format before it writes anything that an
//! older release would misread, and lowers it once that is gone.
//!
//! | format | the directory |
//! |---|---|
//! | 1 | has no journal of this run |
//! | 2 | may have records that are only in a journal |
//!
//! A raised format is stored as text: the number, a colon, and advice for the operator. Older releases print that text
//! when they refuse it. Those up to 0.2.0 do so because they expect a number.

use serde::{Deserialize, Serialize};

const NEWEST_KNOWN: u32 = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Format {
    Number(u32),
    WithAdvice(String),
}

impl Format {
    pub(crate) const PLAIN: Format = Format::Number(1);

    /// Release 0.1.0 ignores a journal, and writes other records in the place of those in it.
    pub(crate) fn with_journal() -> Format {
        Format::WithAdvice(format!(
            "2: Highwater {0} was not stopped cleanly, and its journal may hold the only copy of records. This \
             directory is NOT lost. Start {0} on it and stop it with SIGTERM; then an older release can open it",
            env!("CARGO_PKG_VERSION")
        ))
    }

    /// Returns what the operator should do, if this release cannot read the format.
    pub(crate) fn refusal(&self) -> Option<String> {
        let is_known = |number: u32| (1..=NEWEST_KNOWN).contains(&number);
        match self {
            Format::Number(number) => (!is_known(*number)).then(|| {
                format!("{number}: start the release that wrote it, and look into its changelog for a way back")
            }),
            Format::WithAdvice(text) => {
                let number = text.split_once(':').and_then(|(number, _)| number.parse().ok());
                (!number.is_some_and(is_known)).then(|| text.escape_debug().to_string())
            }
        }
    }
}

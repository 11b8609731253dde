//! The parts of another registry that a copy leaves out.

use highwater_text::words::first_listed;
use std::fmt;
use uuid::Uuid;

/// Stands in place of a version's number for the config and the mode of a scope.
pub const SETTINGS: i32 = i32::MIN;
/// The most referring versions that are named.
pub(crate) const REFERRERS_MAX: usize = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skipped {
    pub subject: String,
    /// A version, or [`SETTINGS`].
    pub version: i32,
    pub id: Option<i32>,
    /// With this and the id, the copy keeps the id from naming another schema.
    pub guid: Option<Uuid>,
    pub reason: String,
    /// The versions that refer to this one, directly or through others.
    pub needed_by: Vec<(String, i32)>,
}

impl Skipped {
    pub fn new((subject, version): (String, i32), reason: impl ToString) -> Skipped {
        Skipped { subject, version, reason: reason.to_string(), ..Skipped::default() }
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let worded = |subject: &str, version: i32| {
            let subject = format!("'{:.200}'", subject.escape_debug().to_string());
            if version == SETTINGS {
                format!("the settings of {subject}")
            } else {
                format!("version {version} of {subject}")
            }
        };
        f.write_str(&worded(&self.subject, self.version))?;
        self.id.iter().try_for_each(|id| write!(f, " with the id {id}"))?;
        if !self.needed_by.is_empty() {
            let referrers = self.needed_by.iter().map(|(subject, version)| worded(subject, *version));
            write!(f, ", which is needed by {}", first_listed(referrers, 10))?;
        }
        write!(f, ": {}", self.reason.trim_end_matches('.'))
    }
}

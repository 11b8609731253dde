//! Collects the findings of one comparison of metadata.

use highwater_proto::admin::{MirrorCompared, MirrorRemark, MirrorSourceEnd, VerifyMirrorMetadataResponse};
use std::fmt::Display;

/// The most remarks of one kind that a response lists. One more counts the others.
const REMARKS_MAX: usize = 200;

#[derive(Default)]
pub(crate) struct Outcome {
    pub compared: MirrorCompared,
    differences: Remarks,
    unchecked: Remarks,
    notes: Remarks,
}

#[derive(Default)]
struct Remarks {
    listed: Vec<MirrorRemark>,
    more: u64,
}

impl Outcome {
    pub(crate) fn differs(&mut self, subject: impl Display, text: impl Display) {
        self.differences.add(subject, text);
    }

    /// Adds something that should have been compared, and could not be.
    pub(crate) fn unchecked(&mut self, subject: impl Display, text: impl Display) {
        self.unchecked.add(subject, text);
    }

    pub(crate) fn note(&mut self, subject: impl Display, text: impl Display) {
        self.notes.add(subject, text);
    }

    pub(crate) fn has_differences(&self) -> bool {
        !self.differences.listed.is_empty()
    }

    pub(crate) fn has_unchecked(&self) -> bool {
        !self.unchecked.listed.is_empty()
    }

    pub(crate) fn into_response(self, source_ends: Vec<MirrorSourceEnd>) -> VerifyMirrorMetadataResponse {
        VerifyMirrorMetadataResponse {
            compared: Some(self.compared),
            differences: self.differences.into_list(),
            unchecked: self.unchecked.into_list(),
            notes: self.notes.into_list(),
            source_ends,
        }
    }
}

impl Remarks {
    fn add(&mut self, subject: impl Display, text: impl Display) {
        if self.listed.len() < REMARKS_MAX {
            self.listed.push(MirrorRemark { subject: subject.to_string(), text: text.to_string() });
        } else {
            self.more += 1;
        }
    }

    fn into_list(mut self) -> Vec<MirrorRemark> {
        if self.more > 0 {
            let text = format!("{} more are not listed; name fewer topics", self.more);
            self.listed.push(MirrorRemark { subject: "others".into(), text });
        }
        self.listed
    }
}

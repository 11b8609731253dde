//! The high watermark: the offset up to which the whole maximal ISR holds the log (replication.md, rule 2).

use highwater_ids::Offset;

/// Returns the lowest durable end of all members, or `None` while one of them has not reported its end.
pub(crate) fn lowest(ends: impl IntoIterator<Item = Option<Offset>>) -> Option<Offset> {
    let mut lowest: Option<Offset> = None;
    for end in ends {
        let end = end?;
        lowest = Some(lowest.map_or(end, |low| low.min(end)));
    }
    lowest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_silent_member_holds_it_back() {
        assert_eq!(lowest([Some(Offset(5)), Some(Offset(3)), Some(Offset(9))]), Some(Offset(3)));
        assert_eq!(lowest([Some(Offset(5)), None]), None);
    }
}

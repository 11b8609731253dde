//! Checks the acknowledgements that a client sent for one partition, and turns them into ranges of one kind each.

use super::error::ShareError;
use highwater_ids::Offset;
use highwater_wire::share::{ACCEPT, GAP, REJECT, RELEASE, RENEW};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The client found no record at the offset.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub(crate) offsets: Range<Offset>,
    pub(crate) kind: Kind,
}

/// A batch as it is on the wire: the first offset, the last one, and either one type or a type for each offset.
pub type WireBatch<'a> = (i64, i64, &'a [i8]);

/// Returns ranges that ascend and do not overlap. `is_renewal` is the request's `IsRenewAck`.
pub fn parse(batches: &[WireBatch<'_>], is_renewal: bool) -> Result<Vec<Acknowledgement>, ShareError> {
    let mut parsed: Vec<Acknowledgement> = Vec::new();
    for &(first, last, types) in batches {
        if first < 0 || first > last || last == i64::MAX {
            return Err(ShareError::Malformed("a range ends before it begins, or lies outside the log"));
        }
        match parsed.last().map(|previous| previous.offsets.end.0 - 1) {
            Some(previous) if first < previous => return Err(ShareError::Malformed("the ranges must ascend")),
            // Kafka's check of the order lets this pass, and then finds the record acknowledged.
            Some(previous) if first == previous => return Err(ShareError::NotHeld(Offset(first))),
            _ => {}
        }
        let count = last - first + 1;
        if types.len() != 1 && types.len() as i64 != count {
            return Err(ShareError::Malformed("a range needs one type, or one for each offset"));
        }
        let mut from = Offset(first);
        for equal in types.chunk_by(|one, next| one == next) {
            let to = from + if types.len() == 1 { count } else { equal.len() as i64 };
            let kind = kind_of(equal[0], is_renewal)?;
            match parsed.last_mut().filter(|previous| previous.offsets.end == from && previous.kind == kind) {
                Some(previous) => previous.offsets.end = to,
                None => parsed.push(Acknowledgement { offsets: from..to, kind }),
            }
            from = to;
        }
    }
    Ok(parsed)
}

fn kind_of(code: i8, is_renewal: bool) -> Result<Kind, ShareError> {
    match code {
        GAP => Ok(Kind::Gap),
        ACCEPT => Ok(Kind::Accept),
        RELEASE => Ok(Kind::Release),
        REJECT => Ok(Kind::Reject),
        RENEW if is_renewal => Ok(Kind::Renew),
        RENEW => Err(ShareError::Malformed("a renewal needs version 2 and IsRenewAck")),
        _ => Err(ShareError::Malformed("a type is unknown")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_of_one_type_become_one_range() {
        let parsed = parse(&[(0, 4, &[ACCEPT]), (5, 7, &[ACCEPT, RELEASE, RELEASE]), (9, 9, &[RELEASE])], false);
        let ranges: Vec<_> = parsed.unwrap().iter().map(|it| (it.offsets.start.0, it.offsets.end.0, it.kind)).collect();
        assert_eq!(ranges, [(0, 6, Kind::Accept), (6, 8, Kind::Release), (9, 10, Kind::Release)]);
    }

    #[test]
    fn malformed_batches_are_refused() {
        let wrong: [&[WireBatch<'_>]; 8] = [
            &[(3, 2, &[ACCEPT])],
            &[(i64::MIN, 2, &[ACCEPT])],
            &[(0, i64::MAX, &[ACCEPT])],
            &[(0, 2, &[])],
            &[(0, 2, &[ACCEPT, ACCEPT])],
            &[(0, 0, &[5])],
            &[(0, 0, &[RENEW])],
            &[(0, 5, &[ACCEPT]), (4, 6, &[ACCEPT])],
        ];
        for batches in wrong {
            assert!(matches!(parse(batches, false), Err(ShareError::Malformed(_))), "{batches:?}");
        }
        assert_eq!(parse(&[(0, 5, &[ACCEPT]), (5, 6, &[ACCEPT])], false), Err(ShareError::NotHeld(Offset(5))));
    }
}

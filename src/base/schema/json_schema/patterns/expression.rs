//! A parsed pattern.

use regex_syntax::hir::ClassUnicode;
use std::ops::Range;

/// The upper count of `*` and `+`.
pub(super) const UNLIMITED: u32 = u32::MAX;

pub(super) struct Parsed {
    pub root: Expression,
    /// The distinct sets of letters. A single letter is a set too.
    pub classes: Vec<ClassUnicode>,
    pub groups: usize,
}

pub(super) enum Expression {
    /// One letter of the class at this place.
    Letter(usize),
    Start,
    End,
    Sequence(Vec<Expression>),
    Either(Vec<Expression>),
    /// `groups` are the numbers of the groups inside.
    Repeat {
        inner: Box<Expression>,
        least: u32,
        most: u32,
        is_greedy: bool,
        groups: Range<usize>,
    },
    /// Present only if the pattern has back-references. The numbers begin at 0.
    Group(usize, Box<Expression>),
    BackReference {
        group: usize,
        ignores_case: bool,
    },
    Look {
        inner: Box<Expression>,
        is_behind: bool,
        is_negated: bool,
    },
    /// Keeps its first match, as `(?>…)` and `*+` do in Java.
    Atomic(Box<Expression>),
}

impl Expression {
    /// Tells whether it is certain that no match is empty.
    pub(super) fn takes_a_letter(&self) -> bool {
        match self {
            Expression::Letter(_) => true,
            Expression::Sequence(parts) => parts.iter().any(Expression::takes_a_letter),
            Expression::Either(parts) => parts.iter().all(Expression::takes_a_letter),
            Expression::Repeat { inner, least, .. } => *least > 0 && inner.takes_a_letter(),
            _ => false,
        }
    }

    /// Returns the number of letters, if all matches have the same. Anchors have none here, because they are no letters.
    pub(super) fn length(&self) -> Option<usize> {
        match self {
            Expression::Letter(_) => Some(1),
            Expression::Sequence(parts) => parts.iter().try_fold(0_usize, |sum, part| sum.checked_add(part.length()?)),
            Expression::Repeat { inner, least, most, .. } if least == most => {
                inner.length()?.checked_mul(*least as usize)
            }
            _ => None,
        }
    }
}

//! Reads the parts of a pattern that stand for one letter: classes and escapes.

use super::super::classes;
use super::super::expression::Expression;
use super::{PART_STEPS, Parser};
use crate::flaw::{Flaw, brief};
use regex_syntax::hir::ClassUnicode;

/// Folding the case visits each letter of a class. This many take one step.
const FOLDED_LETTERS_PER_STEP: usize = 16;

/// A member of a class. Only a single code point can be the end of a range.
pub(super) enum Member {
    Single(u32),
    Many(ClassUnicode),
}

impl Member {
    pub(super) fn into_class(self) -> ClassUnicode {
        match self {
            Member::Single(code) => classes::between(code, code),
            Member::Many(class) => class,
        }
    }
}

impl Parser<'_, '_> {
    /// Reads the rest of `[…]`.
    pub(super) fn class(&mut self, depth: usize) -> Result<ClassUnicode, Flaw> {
        self.enter(depth)?;
        let (is_negated, mut ranges) = (self.take("^"), Vec::new());
        // `[]` is empty in ECMA-262. Java reads the bracket as a letter, which is meant if a spare one follows.
        let mut takes_bracket = self.rest.starts_with(']') && has_spare_bracket(&self.rest[1..]);
        let mut common = Vec::new();
        while std::mem::take(&mut takes_bracket) || !self.take("]") {
            if self.take("&&[") {
                common.push(self.class(depth + 1)?);
            } else {
                let class = self.range()?;
                self.steps.spend(1 + class.ranges().len())?;
                ranges.extend_from_slice(class.ranges());
            }
        }
        let mut class = self.folded(ClassUnicode::new(ranges))?;
        for other in common {
            self.steps.spend(class.ranges().len())?;
            class.intersect(&other);
        }
        is_negated.then(|| class.negate());
        Ok(class)
    }

    /// Reads a member, or a range. A dash beside a class such as `\w` is a letter.
    fn range(&mut self) -> Result<ClassUnicode, Flaw> {
        let first = self.member()?;
        if self.rest.starts_with("-]") || !self.take("-") {
            return Ok(first.into_class());
        }
        match (first, self.member()?) {
            (Member::Single(first), Member::Single(last)) if first <= last => Ok(classes::between(first, last)),
            (Member::Single(_), Member::Single(_)) => Err(Flaw::new("a range of letters goes downward")),
            (first, last) => {
                let all = [first, Member::Single('-'.into()), last].map(Member::into_class);
                Ok(ClassUnicode::new(all.iter().flat_map(ClassUnicode::ranges).copied()))
            }
        }
    }

    fn member(&mut self) -> Result<Member, Flaw> {
        match self.next().map_err(|_| Flaw::new("a class has no end"))? {
            '\\' if self.take("b") => Ok(Member::Single(8)),
            '\\' if self.take("Q") => {
                let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                let ranges =
                    quoted.chars().flat_map(|one| classes::between(one.into(), one.into()).iter().next().copied());
                Ok(Member::Many(ClassUnicode::new(ranges)))
            }
            '\\' => self.escaped(),
            letter => Ok(Member::Single(letter.into())),
        }
    }

    /// Reads the rest of an escape. An unknown one stands for its own letter.
    pub(super) fn escaped(&mut self) -> Result<Member, Flaw> {
        if let Some(code) = self.octal() {
            return Ok(Member::Single(code));
        }
        let before = self.rest;
        let letter = self.next()?;
        let class = match letter {
            'p' | 'P' => self.property()?,
            _ => classes::of_escape(letter.to_ascii_lowercase(), self.flags.is_unicode).and_then(classes::written),
        };
        if let Some(mut class) = class {
            self.steps.spend(PART_STEPS + class.ranges().len())?;
            // The negation comes last, or `\W` without cases would take the k of the Kelvin sign.
            if letter.is_ascii_uppercase() {
                class = self.folded(class)?;
                class.negate();
            }
            return Ok(Member::Many(class));
        }
        let control = [('a', 7), ('t', 9), ('n', 10), ('v', 11), ('f', 12), ('r', 13), ('e', 27)];
        let code = match letter {
            'x' | 'u' if self.rest.starts_with('{') => self.braced_code(),
            'x' => self.digits(2),
            'u' => self.digits(4).map(|first| self.with_low_surrogate(first)),
            'c' if self.rest.starts_with(|one: char| one.is_ascii_alphabetic()) => Some(u32::from(self.next()?) % 32),
            'c' => {
                self.rest = before;
                Some('\\'.into())
            }
            _ => control.into_iter().find(|(own, _)| *own == letter).map(|(_, code)| code),
        };
        Ok(Member::Single(code.unwrap_or(letter.into())))
    }

    /// Reads the `{name}` of a property, or one of the letters that Java allows without braces.
    fn property(&mut self) -> Result<Option<ClassUnicode>, Flaw> {
        let name = match self.take("{") {
            true => Some(self.until('}')?),
            false => ["C", "L", "M", "N", "P", "S", "Z"].into_iter().find(|one| self.take(one)),
        };
        let unknown = |name| Flaw::new(format!("\\p{{{}}} is no known property of letters", brief(name)));
        name.map(|name| classes::of_property(name).ok_or_else(|| unknown(name))).transpose()
    }

    fn octal(&mut self) -> Option<u32> {
        let most = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        let (digits, rest) =
            self.rest.split_at(self.rest.bytes().take(most).take_while(|one| matches!(one, b'0'..=b'7')).count());
        u32::from_str_radix(digits, 8).ok().inspect(|_| self.rest = rest)
    }

    fn digits(&mut self, count: usize) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(count)?;
        hexadecimal(digits).inspect(|_| self.rest = rest)
    }

    fn braced_code(&mut self) -> Option<u32> {
        let (digits, rest) = self.rest[1..].split_at(self.rest[1..].bytes().take_while(u8::is_ascii_hexdigit).count());
        let rest = rest.strip_prefix('}')?;
        hexadecimal(digits).filter(|code| *code <= char::MAX.into()).inspect(|_| self.rest = rest)
    }

    /// Joins the two escapes of a surrogate pair.
    fn with_low_surrogate(&mut self, first: u32) -> u32 {
        let second = self.rest.strip_prefix(r"\u").and_then(|rest| hexadecimal(rest.get(..4)?));
        let (0xd800..0xdc00, Some(second @ 0xdc00..0xe000)) = (first, second) else { return first };
        self.rest = &self.rest[6..];
        0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00)
    }

    pub(super) fn literal(&mut self, code: u32) -> Result<Expression, Flaw> {
        self.folded(classes::between(code, code)).and_then(|class| self.letter(class))
    }

    /// Returns a letter of one of the constant classes, or any other letter.
    pub(super) fn named(&mut self, class: &str, is_negated: bool) -> Result<Expression, Flaw> {
        let mut class = classes::written(class).expect("the constant is a class");
        is_negated.then(|| class.negate());
        self.letter(class)
    }

    pub(super) fn letter(&mut self, class: ClassUnicode) -> Result<Expression, Flaw> {
        self.steps.spend(PART_STEPS / 2 + 2 * class.ranges().len())?;
        let (ranges, next) = (class.iter().map(|range| (range.start(), range.end())).collect(), self.classes.len());
        Ok(Expression::Letter(self.classes.entry(ranges).or_insert((next, class)).0))
    }

    /// Adds the other cases of each letter under the flag `i`.
    pub(super) fn folded(&mut self, mut class: ClassUnicode) -> Result<ClassUnicode, Flaw> {
        if self.flags.ignores_case {
            self.steps.spend(class.iter().map(|range| range.len()).sum::<usize>() / FOLDED_LETTERS_PER_STEP)?;
            class.case_fold_simple();
        }
        Ok(class)
    }
}

fn hexadecimal(digits: &str) -> Option<u32> {
    u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
}

/// Tells whether the next bracket without an escape is a closing one.
fn has_spare_bracket(text: &str) -> bool {
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'[' | b']' => return byte == b']',
            _ => {}
        }
    }
    false
}

//! Reads a pattern as ECMA-262 does, with the tolerance of its Annex B, and by code points.
//!
//! Confluent's registry and serializers use Java's patterns. So Java's additions count too, where ECMA-262 would see an
//! error or a needless escape: flags, `\p{Alnum}`, `\A`, `\Q…\E`, `*+`, `(?>…)` and `&&[…]`.
//!
//! Where the two differ, ECMA-262 counts: `$` does not match before a last line break, and `\p{Alpha}` takes all
//! alphabets. Java's blocks, such as `\p{InGreek}`, are not supported.

mod letters;

use super::classes::{self, LINE_ENDS, WORD};
use super::expression::{Expression, Parsed, UNLIMITED};
use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use regex_syntax::hir::ClassUnicode;
use std::collections::BTreeMap;

/// Levels of groups and counts. Parsing, compiling and matching recurse.
const DEPTH_MAX: usize = 64;
/// The steps for each part of an expression.
const PART_STEPS: usize = 16;

pub(super) fn parse(text: &str, steps: &mut Steps) -> Result<Parsed, Flaw> {
    // The meaning of `\2` and `\k` depends on the groups, which may follow.
    let (parsed, groups) = Parser::run(text, None, steps)?;
    match groups.may_be_used && groups.count > 0 {
        true => Ok(Parser::run(text, Some(&groups), steps)?.0),
        false => Ok(parsed),
    }
}

#[derive(Default)]
struct Groups<'a> {
    count: usize,
    names: BTreeMap<&'a str, usize>,
    /// The pattern has an escape that may be a back-reference.
    may_be_used: bool,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_takes_all: bool,
    skips_spaces: bool,
    is_unicode: bool,
}

struct Parser<'a, 'b> {
    rest: &'a str,
    flags: Flags,
    groups: Groups<'a>,
    /// The groups of the whole pattern, in the second reading.
    all_groups: Option<&'b Groups<'a>>,
    /// The place of each distinct class, by its ranges.
    classes: BTreeMap<Vec<(char, char)>, (usize, ClassUnicode)>,
    steps: &'b mut Steps,
}

impl<'a, 'b> Parser<'a, 'b> {
    fn run(
        text: &'a str,
        all_groups: Option<&'b Groups<'a>>,
        steps: &'b mut Steps,
    ) -> Result<(Parsed, Groups<'a>), Flaw> {
        let (flags, groups, classes) = Default::default();
        let mut parser = Parser { rest: text, flags, groups, all_groups, classes, steps };
        let root = parser.alternatives(0)?;
        if !parser.rest.is_empty() {
            return Err(Flaw::new("a ) closes no group"));
        }
        let classes = BTreeMap::from_iter(parser.classes.into_values()).into_values().collect();
        Ok((Parsed { root, classes, groups: all_groups.map_or(0, |all| all.count) }, parser.groups))
    }

    fn alternatives(&mut self, depth: usize) -> Result<Expression, Flaw> {
        let mut all = vec![self.sequence(depth)?];
        while self.take("|") {
            all.push(self.sequence(depth)?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Expression::Either(all) })
    }

    fn sequence(&mut self, depth: usize) -> Result<Expression, Flaw> {
        let mut parts = Vec::new();
        self.enter(depth)?;
        while !self.skip_spaces().is_empty() && !self.rest.starts_with(['|', ')']) {
            let first_group = self.groups.count;
            if self.take(r"\Q") {
                let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                quoted.chars().try_for_each(|one| self.literal(one.into()).map(|one| parts.push(one)))?;
            } else {
                parts.push(self.atom(depth)?);
            }
            let Some(last) = parts.pop() else { continue };
            match self.repeated(last, first_group, depth)? {
                Expression::Sequence(inner) => parts.extend(inner),
                part => parts.push(part),
            }
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expression::Sequence(parts) })
    }

    /// Applies the count that follows. Java allows a second one.
    fn repeated(&mut self, mut part: Expression, first_group: usize, depth: usize) -> Result<Expression, Flaw> {
        for _ in 0..2 {
            self.skip_spaces();
            let Some((least, most)) = self.count()? else { break };
            self.enter(depth)?;
            let (is_greedy, groups) = (!self.take("?"), first_group..self.groups.count);
            part = Expression::Repeat { inner: Box::new(part), least, most, is_greedy, groups };
            if is_greedy && self.take("+") {
                part = Expression::Atomic(Box::new(part));
            }
        }
        Ok(part)
    }

    /// Takes `*`, `+`, `?`, `{3}`, `{3,}` or `{3,5}`. Any other brace is a letter.
    fn count(&mut self) -> Result<Option<(u32, u32)>, Flaw> {
        for (sign, count) in [("*", (0, UNLIMITED)), ("+", (1, UNLIMITED)), ("?", (0, 1))] {
            if self.take(sign) {
                return Ok(Some(count));
            }
        }
        let Some(inner) = self.rest.strip_prefix('{') else { return Ok(None) };
        let (inner, rest) = inner.split_at(inner.find(|one| !matches!(one, '0'..='9' | ',')).unwrap_or(inner.len()));
        let (least, most) = inner.split_once(',').unwrap_or((inner, inner));
        let Some(rest) = rest.strip_prefix('}').filter(|_| !least.is_empty() && !most.contains(',')) else {
            return Ok(None);
        };
        self.rest = rest;
        match (least.parse().unwrap_or(UNLIMITED), most.parse().unwrap_or(UNLIMITED)) {
            (least, most) if least <= most => Ok(Some((least, most))),
            _ => Err(Flaw::new(format!("the count {{{}}} goes downward", brief(inner)))),
        }
    }

    fn atom(&mut self, depth: usize) -> Result<Expression, Flaw> {
        self.enter(depth)?;
        if self.count()?.is_some() {
            return Err(Flaw::new("a count has nothing to repeat"));
        }
        match self.next()? {
            '(' => self.group(depth + 1),
            '[' => self.class(depth + 1).and_then(|class| self.letter(class)),
            '\\' => self.escape(),
            '.' if self.flags.dot_takes_all => self.letter(classes::between(0, char::MAX.into())),
            '.' => self.named(LINE_ENDS, true),
            '^' if self.flags.is_multiline => Ok(look(self.named(LINE_ENDS, true)?, true, true)),
            '$' if self.flags.is_multiline => Ok(look(self.named(LINE_ENDS, true)?, false, true)),
            '^' => Ok(Expression::Start),
            '$' => Ok(Expression::End),
            letter => self.literal(letter.into()),
        }
    }

    fn group(&mut self, depth: usize) -> Result<Expression, Flaw> {
        let outer = self.flags;
        let opening = ["?=", "?!", "?<=", "?<!", "?>", "?<", "?P<", "?"].into_iter().find(|one| self.take(one));
        let number = self.groups.count;
        match opening {
            Some("?<" | "?P<") => drop(self.until('>').map(|name| self.groups.names.insert(name, number))?),
            // Flags without a colon hold up to the end of the enclosing group.
            Some("?") if !self.set_flags()? => return Ok(Expression::Sequence(Vec::new())),
            _ => {}
        }
        let is_numbered = matches!(opening, None | Some("?<" | "?P<"));
        self.groups.count += usize::from(is_numbered);
        let inner = self.alternatives(depth)?;
        if !self.take(")") {
            return Err(Flaw::new("a group has no end"));
        }
        self.flags = outer;
        Ok(match opening {
            _ if is_numbered && self.all_groups.is_some() => Expression::Group(number, Box::new(inner)),
            Some(sign @ ("?=" | "?!" | "?<=" | "?<!")) => look(inner, sign.contains('<'), sign.contains('!')),
            Some("?>") => Expression::Atomic(Box::new(inner)),
            _ => inner,
        })
    }

    /// Reads the flags behind `(?`. Returns whether a colon ends them.
    fn set_flags(&mut self) -> Result<bool, Flaw> {
        let mut is_on = true;
        loop {
            match self.next()? {
                end @ (':' | ')') => return Ok(end == ':'),
                '-' => is_on = false,
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multiline = is_on,
                's' => self.flags.dot_takes_all = is_on,
                'x' => self.flags.skips_spaces = is_on,
                'U' => self.flags.is_unicode = is_on,
                // Cases always follow Unicode.
                'u' => {}
                other => return Err(Flaw::new(format!("(?{other} begins no known kind of group"))),
            }
        }
    }

    fn escape(&mut self) -> Result<Expression, Flaw> {
        if let Some(group) = self.back_reference()? {
            return Ok(Expression::BackReference { group, ignores_case: self.flags.ignores_case });
        }
        match ["A", "z", "Z", "R", "b", "B"].into_iter().find(|one| self.take(one)) {
            Some("A") => Ok(Expression::Start),
            Some("z") => Ok(Expression::End),
            Some("Z") => self.spelled(r"(?=(?:\r\n|[\n\r\x85\u2028\u2029])?$)"),
            Some("R") => self.spelled(r"(?:\r\n|[\n-\r\x85\u2028\u2029])"),
            Some(boundary) => {
                let word = if self.flags.is_unicode { r"\w" } else { WORD };
                let mut side = |is_behind, is_negated| Ok(look(self.named(word, false)?, is_behind, is_negated));
                let mut pair = |is_first| -> Result<_, Flaw> {
                    Ok(Expression::Sequence(vec![side(true, is_first)?, side(false, is_first == (boundary == "B"))?]))
                };
                Ok(Expression::Either(vec![pair(true)?, pair(false)?]))
            }
            None => {
                let class = self.escaped()?.into_class();
                self.folded(class).and_then(|class| self.letter(class))
            }
        }
    }

    /// Takes the rest of `\2` or `\k<name>`. Without such a group, the escape stands for a letter.
    fn back_reference(&mut self) -> Result<Option<usize>, Flaw> {
        self.groups.may_be_used |= self.rest.starts_with(|one| matches!(one, '1'..='9' | 'k'));
        let Some(all) = self.all_groups else { return Ok(None) };
        if !all.names.is_empty() && self.take("k<") {
            let name = self.until('>')?;
            let group = all.names.get(name).ok_or_else(|| Flaw::new(format!("no group has the name {}", brief(name))));
            return group.map(|group| Some(*group));
        }
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        let number = digits.parse::<usize>().ok().filter(|number| !digits.starts_with('0') && *number <= all.count);
        Ok(number.inspect(|_| self.rest = rest).map(|number| number - 1))
    }

    /// Reads a group that stands for one of Java's escapes.
    fn spelled(&mut self, group: &'static str) -> Result<Expression, Flaw> {
        let outer = (std::mem::replace(&mut self.rest, group), std::mem::take(&mut self.flags));
        let expression = self.atom(0);
        (self.rest, self.flags) = outer;
        expression
    }

    fn enter(&mut self, depth: usize) -> Result<(), Flaw> {
        match depth > DEPTH_MAX {
            true => Err(Flaw::limit("it has too many levels of groups")),
            false => self.steps.spend(PART_STEPS),
        }
    }

    /// Skips spaces and comments under the flag `x`, and returns the rest.
    fn skip_spaces(&mut self) -> &'a str {
        while self.flags.skips_spaces && self.rest.starts_with(|one: char| one == '#' || one.is_ascii_whitespace()) {
            let is_comment = self.rest.starts_with('#');
            self.rest = &self.rest[if is_comment { self.rest.find('\n').unwrap_or(self.rest.len()) } else { 1 }..];
        }
        self.rest
    }

    fn take(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char, Flaw> {
        let letter = self.rest.chars().next().ok_or_else(|| Flaw::new("it ends too early"))?;
        self.rest = &self.rest[letter.len_utf8()..];
        Ok(letter)
    }

    fn until(&mut self, end: char) -> Result<&'a str, Flaw> {
        let (text, rest) = self.rest.split_once(end).ok_or_else(|| Flaw::new(format!("a {end} is missing")))?;
        self.rest = rest;
        Ok(text)
    }
}

fn look(inner: Expression, is_behind: bool, is_negated: bool) -> Expression {
    Expression::Look { inner: Box::new(inner), is_behind, is_negated }
}

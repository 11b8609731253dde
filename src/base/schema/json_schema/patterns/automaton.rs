//! Matches a pattern with a deterministic automaton of `regex-automata`.
//!
//! The automaton reads symbols instead of letters. Letters that no class of the pattern tells apart have the same
//! symbol, so `\p{L}` costs no more than `a`.

use super::classes;
use super::expression::{Expression, Parsed, UNLIMITED};
use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::primitives::StateID;
use regex_automata::util::start;
use regex_syntax::hir::{self, ClassUnicode, Hir};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The largest automaton. The cache of a small node holds some hundred of them.
const BYTES_MAX: usize = 64 << 10;
/// The memory for building it.
const BUILDING_BYTES_MAX: usize = 256 << 10;
const SYMBOLS_MAX: usize = 128;

pub(super) struct Automaton {
    alphabet: Alphabet,
    dfa: dense::DFA<Vec<u32>>,
    start: StateID,
    /// The letters that a matching text has, if that replaces a count.
    lengths: Option<RangeInclusive<usize>>,
}

impl Automaton {
    /// Returns `None` if the pattern needs backtracking, or too many states. Adds the effort to `spent_bytes`.
    pub(super) fn of(parsed: &Parsed, spent_bytes: &mut usize) -> Option<Automaton> {
        let (alphabet, symbols) = Alphabet::of(&parsed.classes, spent_bytes)?;
        let (hir, lengths) = match without_count(&parsed.root, &symbols) {
            Some((hir, lengths)) => (hir, Some(lengths)),
            None => (translated(&parsed.root, &symbols)?, None),
        };
        let built = build(&hir);
        *spent_bytes += built.as_ref().map_or(BUILDING_BYTES_MAX, |(_, bytes)| *bytes);
        let (dfa, _) = built?;
        Some(Automaton { alphabet, start: dfa.start_state(&start::Config::new()).ok()?, dfa, lengths })
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        if self.lengths.as_ref().is_some_and(|lengths| !lengths.contains(&text.chars().count())) {
            return false;
        }
        let mut state = self.start;
        for letter in text.chars() {
            let next = self.dfa.next_state(state, self.alphabet.symbol(letter));
            // With this branch, a run of letters in one state does not wait for each lookup.
            if next != state {
                if self.dfa.is_special_state(next) {
                    return self.dfa.is_match_state(next);
                }
                state = next;
            }
        }
        self.dfa.is_match_state(self.dfa.next_eoi_state(state))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Automaton>() + self.dfa.memory_usage() + size_of_val(&*self.alphabet.stretches)
    }
}

/// Returns the automaton, and an estimate of the memory that building it took.
fn build(hir: &Hir) -> Option<(dense::DFA<Vec<u32>>, usize)> {
    let config = thompson::Config::new().utf8(false).which_captures(thompson::WhichCaptures::None);
    let config = config.nfa_size_limit(Some(BUILDING_BYTES_MAX));
    let nfa = thompson::Compiler::new().configure(config).build_from_hir(hir).ok()?;
    let config = dense::Config::new().start_kind(StartKind::Unanchored).accelerate(false);
    let config = config.dfa_size_limit(Some(BYTES_MAX)).determinize_size_limit(Some(BUILDING_BYTES_MAX));
    let dfa = dense::Builder::new().configure(config).build_from_nfa(&nfa).ok()?;
    let states = dfa.memory_usage() / size_of::<StateID>() / dfa.stride();
    let bytes = dfa.memory_usage() + states * nfa.states().len() / 4;
    Some((dfa, bytes.min(BUILDING_BYTES_MAX)))
}

/// `symbols` holds each class as a class of symbols.
fn translated(expression: &Expression, symbols: &[Hir]) -> Option<Hir> {
    let each = |parts: &[Expression]| parts.iter().map(|part| translated(part, symbols)).collect::<Option<Vec<_>>>();
    Some(match expression {
        Expression::Letter(class) => symbols[*class].clone(),
        Expression::Start => Hir::look(hir::Look::Start),
        Expression::End => Hir::look(hir::Look::End),
        Expression::Sequence(parts) => Hir::concat(each(parts)?),
        Expression::Either(parts) => Hir::alternation(each(parts)?),
        Expression::Repeat { inner, least, most, .. } => repetition(translated(inner, symbols)?, *least, *most),
        _ => return None,
    })
}

fn repetition(inner: Hir, min: u32, most: u32) -> Hir {
    Hir::repetition(hir::Repetition {
        min,
        max: (most != UNLIMITED).then_some(most),
        greedy: true,
        sub: Box::new(inner),
    })
}

/// A count takes a state for each repetition. If it is the only part of `^…$` whose length varies, as in `^\S.{0,1023}$`,
/// the length of the text can stand for it.
fn without_count(root: &Expression, symbols: &[Hir]) -> Option<(Hir, RangeInclusive<usize>)> {
    let Expression::Sequence(all) = root else { return None };
    let [Expression::Start, parts @ .., Expression::End] = &all[..] else { return None };
    let place = parts.iter().position(|part| part.length().is_none())?;
    let Expression::Repeat { inner, least, most, .. } = &parts[place] else { return None };
    let mut others = parts[..place].iter().chain(&parts[place + 1..]);
    let fixed = others.try_fold(0_usize, |sum, part| sum.checked_add(part.length()?))?;
    let each = inner.length().filter(|length| *length > 0 && (*least > 1 || *most != UNLIMITED))?;
    let length = |count: u32| each.saturating_mul(count as usize).saturating_add(fixed);
    let mut hirs = all.iter().map(|part| translated(part, symbols)).collect::<Option<Vec<_>>>()?;
    hirs[1 + place] = repetition(translated(inner, symbols)?, 0, UNLIMITED);
    Some((Hir::concat(hirs), length(*least)..=length(*most)))
}

struct Alphabet {
    ascii: [u8; 128],
    /// Each holds the code point with which a stretch of letters begins, and their symbol in its lowest byte.
    stretches: Box<[u32]>,
}

impl Alphabet {
    /// Also returns each class as a class of symbols.
    fn of(classes: &[ClassUnicode], spent_bytes: &mut usize) -> Option<(Alphabet, Vec<Hir>)> {
        let ranges = Some(classes).filter(|all| all.len() <= SYMBOLS_MAX)?.iter().flat_map(ClassUnicode::ranges);
        let after = |last: char| (last..=char::MAX).nth(1);
        let mut starts = Vec::from_iter(ranges.flat_map(|one| [Some(one.start()), after(one.end())]).flatten());
        starts.push('\0');
        starts.sort_unstable();
        starts.dedup();
        *spent_bytes += starts.len() * classes.len() / 4;
        // A symbol stands for a set of classes, with one bit for each.
        let (mut symbols, mut stretches) = (BTreeMap::new(), Vec::new());
        for start in starts {
            let holds = |class: &ClassUnicode| u128::from(classes::contains(class.ranges(), start));
            let next = u8::try_from(symbols.len()).ok().filter(|next| usize::from(*next) < SYMBOLS_MAX)?;
            let symbol =
                symbols.entry(classes.iter().rev().fold(0, |set, class| set << 1 | holds(class))).or_insert(next);
            stretches.push(u32::from(start) << 8 | u32::from(*symbol));
        }
        let of_class = |place: usize| {
            let own = symbols.iter().filter(|(set, _)| *set >> place & 1 == 1);
            Hir::class(hir::Class::Bytes(hir::ClassBytes::new(
                own.map(|(_, one)| hir::ClassBytesRange::new(*one, *one)),
            )))
        };
        let mut alphabet = Alphabet { ascii: [0; 128], stretches: stretches.into() };
        alphabet.ascii = std::array::from_fn(|code| alphabet.searched(code as u32));
        Some((alphabet, (0..classes.len()).map(of_class).collect()))
    }

    #[inline]
    fn symbol(&self, letter: char) -> u8 {
        self.ascii.get(letter as usize).copied().unwrap_or_else(|| self.searched(letter.into()))
    }

    fn searched(&self, code: u32) -> u8 {
        self.stretches[self.stretches.partition_point(|stretch| stretch >> 8 <= code) - 1].to_le_bytes()[0]
    }
}

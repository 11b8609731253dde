//! Compiles and matches the regular expressions of a schema.
//!
//! ```text
//! text ─→ syntax, classes ─→ expression ─┬→ automaton: one step for each letter
//!                                        └→ backtrack: look-around, back-references, and automata that are too large
//! ```
//!
//! The engines of `regex` and `fancy-regex` do not tell how much work a match took. They also copy a class such as
//! `\p{L}` for each repetition, which takes megabytes.

mod automaton;
mod backtrack;
mod classes;
mod expression;
mod syntax;
#[cfg(test)]
mod tests;

use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use automaton::Automaton;
use backtrack::Program;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use backtrack::stack_bytes;

/// The work of reading all patterns of a schema. It bounds their memory too, because no step keeps more than 8 bytes.
const READING_STEPS: u64 = 4 << 20;
/// The size of all automata that are built or tried for a schema. Further patterns backtrack.
const AUTOMATA_BYTES_MAX: usize = 4 << 20;

pub(super) struct Pattern {
    pub text: String,
    engine: Option<Engine>,
}

enum Engine {
    Automaton(Box<Automaton>),
    Backtracking(Program),
}

impl Pattern {
    /// Returns `None` if the pattern is not checked.
    #[inline]
    pub(super) fn matches(&self, text: &str, steps: &mut Steps) -> Result<Option<bool>, Flaw> {
        match &self.engine {
            Some(Engine::Automaton(automaton)) => {
                steps.spend(4 + text.len() / 2).map(|()| Some(automaton.matches(text)))
            }
            Some(Engine::Backtracking(program)) => program.matches(text, steps).map(Some),
            None => steps.spend(1).map(|()| None),
        }
    }

    pub(super) fn is_checked(&self) -> bool {
        self.engine.is_some()
    }

    pub(super) fn backtracks(&self) -> bool {
        matches!(self.engine, Some(Engine::Backtracking(_)))
    }
}

/// The patterns of one schema.
pub(super) struct Patterns {
    known: BTreeMap<String, Arc<Pattern>>,
    steps: Steps,
    automata_bytes: usize,
    /// The memory of the compiled patterns.
    pub bytes: usize,
    /// Names the first pattern that cannot be checked.
    pub unchecked: Option<Flaw>,
}

impl Default for Patterns {
    fn default() -> Patterns {
        let steps = Steps::of(READING_STEPS);
        Patterns { known: BTreeMap::new(), steps, automata_bytes: 0, bytes: 0, unchecked: None }
    }
}

impl Patterns {
    pub(super) fn get(&mut self, text: &str) -> Arc<Pattern> {
        if let Some(known) = self.known.get(text) {
            return known.clone();
        }
        let engine = self.compile(text).map_err(|flaw| {
            let reason = match flaw.is_limit() {
                true => "it is too large, or the schema has too many; use fewer classes and groups".into(),
                false => format!("{flaw}; write it as ECMA-262 or Java does"),
            };
            self.unchecked.get_or_insert(Flaw::new(format!("the pattern {} cannot be checked: {reason}", brief(text))));
        });
        self.bytes += size_of::<Pattern>() + text.len();
        let pattern = Arc::new(Pattern { text: text.to_string(), engine: engine.ok() });
        self.known.insert(text.to_string(), pattern.clone());
        pattern
    }

    fn compile(&mut self, text: &str) -> Result<Engine, Flaw> {
        let parsed = syntax::parse(text, &mut self.steps)?;
        let has_room = self.automata_bytes < AUTOMATA_BYTES_MAX;
        if let Some(automaton) = has_room.then(|| Automaton::of(&parsed, &mut self.automata_bytes)).flatten() {
            self.bytes += automaton.memory_bytes();
            return Ok(Engine::Automaton(Box::new(automaton)));
        }
        let program = Program::of(&parsed);
        self.bytes += program.memory_bytes();
        Ok(Engine::Backtracking(program))
    }
}

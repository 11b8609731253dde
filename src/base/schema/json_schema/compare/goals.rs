//! Answers each question of a comparison once, also in recursive schemas of any depth.
//!
//! A goal holds until it is shown to fail. A goal that relied on a failed one is then proved again. This is sound,
//! because each circle of goals passes through a property or an item, and values are finite.

use super::allowance::Allowance;
use super::case::Case;
use super::likeness::Likeness;
use super::subschema::{Part, Subschema};
use crate::breaks::{self, Direction};
use crate::flaw::Flaw;
use crate::json_schema::nodes::JsonSchema;
use indexmap::{IndexMap, IndexSet};
use std::rc::Rc;

/// Deeper goals wait in a list, which protects the stack.
const NESTED_GOALS_MAX: usize = 24;
const GOAL_BYTES: usize = 128;
const CASE_ENTRY_BYTES: usize = 48;
const FLAW_BYTES: usize = 192;

/// The breaks, or an error if the allowance is used up.
pub(super) type Breaks = Result<Vec<Flaw>, Flaw>;

pub(crate) fn compare(
    writer: &JsonSchema,
    reader: &JsonSchema,
    direction: Direction,
    is_lenient: bool,
    charge: &mut dyn FnMut(usize),
) -> Breaks {
    let mut allowance = Allowance::new(charge);
    let likeness = Likeness::of(writer, reader, &mut allowance)?;
    let mut comparison = Comparison { direction, likeness, allowance, goals: Goals::default() };
    let case = Case { is_tidy: is_lenient, takes_defaults: true, ..Case::default() };
    let case = case.fitting([Subschema::root(writer, true)]);
    loop {
        let known = comparison.goals.states.len();
        let found = comparison.covers(&case, Subschema::root(reader, false))?;
        if comparison.goals.states.len() == known {
            let mut all = Vec::new();
            breaks::add(&mut all, direction.pick(reader, writer).title().unwrap_or_default(), found);
            return Ok(all);
        }
        while let Some(goal) = comparison.goals.waiting.pop() {
            comparison.prove(goal)?;
        }
    }
}

pub(super) struct Comparison<'a> {
    pub direction: Direction,
    pub likeness: Likeness,
    pub allowance: Allowance<'a>,
    goals: Goals<'a>,
}

#[derive(Default)]
struct Goals<'a> {
    cases: IndexSet<Rc<Case<'a>>>,
    /// A goal says that all values of a case fit a part of a subschema. Cases and goals are named by their places.
    states: IndexMap<(usize, Subschema<'a>, Part), GoalState>,
    /// The goals that are being proved, each for the one before it.
    active: Vec<usize>,
    waiting: IndexSet<usize>,
}

#[derive(Default)]
struct GoalState {
    breaks: Vec<Flaw>,
    /// The goals that rely on this one.
    dependents: Vec<usize>,
}

impl<'a> Comparison<'a> {
    /// Returns the breaks of a goal, as far as they are known.
    pub(super) fn ask(&mut self, case: &Case<'a>, target: Subschema<'a>, part: Part) -> Breaks {
        self.allowance.spend(case.size())?;
        let case = match self.goals.cases.get_index_of(case) {
            Some(known) => known,
            None => {
                self.allowance.keep(case.size() * CASE_ENTRY_BYTES)?;
                self.goals.cases.insert_full(Rc::new(case.clone())).0
            }
        };
        let known = self.goals.states.len();
        let entry = self.goals.states.entry((case, target, part));
        let goal = entry.index();
        entry.or_default();
        if goal == known {
            self.allowance.keep(GOAL_BYTES)?;
            match self.goals.active.len() < NESTED_GOALS_MAX {
                true => self.prove(goal)?,
                false => _ = self.goals.waiting.insert(goal),
            }
        }
        let (state, asking) = (&mut self.goals.states[goal], self.goals.active.last());
        if state.breaks.is_empty() && state.dependents.last() != asking {
            self.allowance.keep(size_of::<usize>())?;
            state.dependents.extend(asking);
        }
        self.allowance.spend(state.breaks.len() * 8).map(|()| state.breaks.clone())
    }

    /// Tells whether further breaks are of no use. Those of a proof without defaults are never shown.
    pub(super) fn is_enough(&self, case: &Case<'a>, found: &[Flaw]) -> bool {
        !found.is_empty() && (!case.takes_defaults || self.allowance.is_scarce())
    }

    fn prove(&mut self, goal: usize) -> Result<(), Flaw> {
        let Some((&(case, target, part), state)) = self.goals.states.get_index(goal) else { return Ok(()) };
        if !state.breaks.is_empty() {
            return Ok(());
        }
        self.goals.active.push(goal);
        let case = self.goals.cases[case].clone();
        let mut found = self.part(&case, target, part)?;
        if self.is_enough(&case, &found) {
            found.truncate(1);
        }
        self.goals.active.pop();
        if !found.is_empty() {
            self.allowance.keep(found.len() * FLAW_BYTES)?;
            let state =
                std::mem::replace(&mut self.goals.states[goal], GoalState { breaks: found, dependents: vec![] });
            self.goals.waiting.extend(state.dependents);
        }
        Ok(())
    }
}

//! Matches any pattern by backtracking, as ECMA-262 describes it, and counts each step.

use super::classes;
use super::expression::{Expression, Parsed, UNLIMITED};
use crate::bounds::Steps;
use crate::flaw::Flaw;
use regex_syntax::hir::ClassUnicodeRange;
use std::ops::Range;

/// The most choices that a match keeps open: for each byte of its text, beside those, and in all.
const CHOICES_PER_BYTE: usize = 16;
const CHOICES_BASE: usize = 16 << 10;
const CHOICES_MAX: usize = 1 << 20;
/// The value of a register that holds no position.
const UNSET: u32 = u32::MAX;

/// Returns the most memory that a match in a text of this size takes.
pub(crate) fn stack_bytes(text_bytes: usize) -> usize {
    choices_max(text_bytes).next_power_of_two() * size_of::<Choice>()
}

fn choices_max(text_bytes: usize) -> usize {
    text_bytes.saturating_mul(CHOICES_PER_BYTE).saturating_add(CHOICES_BASE).min(CHOICES_MAX)
}

pub(super) struct Program {
    code: Vec<Instruction>,
    /// Each class with its ASCII letters as bits.
    classes: Vec<(u128, Box<[ClassUnicodeRange]>)>,
    /// Two for each group, with its ends, and two for each loop, with its count and the start of its round.
    registers: usize,
}

/// Look-behind reads the text backward.
enum Instruction {
    /// Takes as many letters as possible, and gives them back one by one.
    Letters {
        class: usize,
        least: u32,
        most: u32,
        is_backward: bool,
    },
    /// Takes one letter of any of these classes. Unlike a fork, it leaves no choice open.
    AnyLetter {
        classes: Box<[usize]>,
        is_backward: bool,
    },
    Start,
    End,
    /// Goes on, and tries the other address later.
    Fork(usize),
    Jump(usize),
    Mark(usize),
    Unset(Range<usize>),
    BackReference {
        group: usize,
        ignores_case: bool,
        is_backward: bool,
    },
    /// Decides between another round, which follows, and the exit.
    Loop {
        counter: usize,
        least: u32,
        most: u32,
        is_greedy: bool,
        exit: usize,
    },
    EndRound {
        counter: usize,
        least: u32,
        head: usize,
    },
    /// Runs the code that follows up to its `Done`, and never returns into it.
    Once {
        next: usize,
        is_negated: bool,
        keeps_position: bool,
    },
    Done,
}

enum Choice {
    Resume {
        address: u32,
        at: u32,
    },
    /// Gives a letter back, down to the position `least`.
    Shorten {
        address: u32,
        at: u32,
        least: u32,
    },
    Restore {
        register: u32,
        value: u32,
    },
}

impl Program {
    pub(super) fn of(parsed: &Parsed) -> Program {
        let classes = parsed.classes.iter().map(|class| {
            let ascii = (0..128).filter(|code| classes::contains(class.ranges(), char::from(*code)));
            (ascii.fold(0, |bits, code| bits | 1 << code), class.ranges().into())
        });
        let mut program = Program { code: Vec::new(), classes: classes.collect(), registers: 2 * parsed.groups };
        program.add(&parsed.root, false, parsed.groups > 0);
        program.code.push(Instruction::Done);
        program.code.shrink_to_fit();
        program
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let ranges = self.classes.iter().map(|(_, ranges)| size_of_val(&**ranges));
        let lists = self.code.iter().map(|one| match one {
            Instruction::AnyLetter { classes, .. } => size_of_val(&**classes),
            _ => 0,
        });
        size_of_val(&*self.code) + lists.sum::<usize>() + size_of_val(&*self.classes) + ranges.sum::<usize>()
    }

    pub(super) fn matches(&self, text: &str, steps: &mut Steps) -> Result<bool, Flaw> {
        steps.spend(16 + self.registers / 8)?;
        let (choices, registers) = (Vec::new(), vec![UNSET; self.registers]);
        let mut search = Search { program: self, text, steps, choices, registers };
        let starts = if matches!(self.code[0], Instruction::Start) { 1 } else { usize::MAX };
        for start in text.char_indices().map(|(at, _)| at).chain([text.len()]).take(starts) {
            if search.run(0, start)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add(&mut self, expression: &Expression, is_backward: bool, has_groups: bool) {
        use Instruction::*;
        let add = |program: &mut Program, inner: &Expression| program.add(inner, is_backward, has_groups);
        match expression {
            Expression::Letter(class) => self.code.push(Letters { class: *class, least: 1, most: 1, is_backward }),
            Expression::Start => self.code.push(Start),
            Expression::End => self.code.push(End),
            Expression::Sequence(parts) if is_backward => parts.iter().rev().for_each(|part| add(self, part)),
            Expression::Sequence(parts) => parts.iter().for_each(|part| add(self, part)),
            Expression::Either(parts) if parts.iter().all(|part| matches!(part, Expression::Letter(_))) => {
                let letter = |part: &Expression| if let Expression::Letter(class) = part { Some(*class) } else { None };
                self.code.push(AnyLetter { classes: parts.iter().filter_map(letter).collect(), is_backward });
            }
            Expression::Either(parts) => {
                let (mut jumps, last) = (Vec::new(), parts.len() - 1);
                for part in &parts[..last] {
                    let fork = self.reserve();
                    add(self, part);
                    jumps.push(self.reserve());
                    self.code[fork] = Fork(self.code.len());
                }
                add(self, &parts[last]);
                jumps.into_iter().for_each(|jump| self.code[jump] = Jump(self.code.len()));
            }
            &Expression::Repeat { ref inner, least, most, is_greedy, ref groups } => {
                if let (Expression::Letter(class), true) = (&**inner, is_greedy) {
                    return self.code.push(Letters { class: *class, least, most, is_backward });
                }
                // Such a loop needs no count and cannot stand still, so a round keeps only one choice open.
                if is_greedy && least <= 1 && most == UNLIMITED && !has_groups && inner.takes_a_letter() {
                    let skip = self.reserve();
                    add(self, inner);
                    let exit = self.code.len() + 2;
                    self.code.extend([Fork(exit), Jump(skip + 1)]);
                    self.code[skip] = if least == 0 { Fork(exit) } else { Jump(skip + 1) };
                    return;
                }
                let counter = self.registers;
                self.registers += 2;
                self.code.push(Unset(counter..counter + 1));
                let head = self.reserve();
                self.code.push(Mark(counter + 1));
                self.code.extend(has_groups.then_some(Unset(2 * groups.start..2 * groups.end)));
                add(self, inner);
                self.code.push(EndRound { counter, least, head });
                self.code[head] = Loop { counter, least, most, is_greedy, exit: self.code.len() };
            }
            Expression::Group(group, inner) => {
                self.code.push(Mark(2 * group + usize::from(is_backward)));
                add(self, inner);
                self.code.push(Mark(2 * group + usize::from(!is_backward)));
            }
            &Expression::BackReference { group, ignores_case } => {
                self.code.push(BackReference { group, ignores_case, is_backward });
            }
            Expression::Look { inner, is_behind, is_negated } => {
                let once = self.reserve();
                self.add(inner, *is_behind, has_groups);
                self.code[once] = Once { next: self.reserve() + 1, is_negated: *is_negated, keeps_position: true };
            }
            Expression::Atomic(inner) => {
                let once = self.reserve();
                add(self, inner);
                self.code[once] = Once { next: self.reserve() + 1, is_negated: false, keeps_position: false };
            }
        }
    }

    /// Adds a `Done`, and returns its address, so that another instruction can replace it.
    fn reserve(&mut self) -> usize {
        self.code.push(Instruction::Done);
        self.code.len() - 1
    }
}

struct Search<'a> {
    program: &'a Program,
    text: &'a str,
    steps: &'a mut Steps,
    choices: Vec<Choice>,
    registers: Vec<u32>,
}

impl Search<'_> {
    /// Returns the position at which the code reaches `Done`. A failure leaves the registers as they were.
    fn run(&mut self, mut address: usize, mut at: usize) -> Result<Option<usize>, Flaw> {
        let floor = self.choices.len();
        loop {
            self.steps.spend(2)?;
            if matches!(self.program.code[address], Instruction::Done) {
                // The open choices are dropped, but an outer failure must still restore the registers.
                let inner = self.choices.split_off(floor);
                self.steps.spend(inner.len())?;
                self.choices.extend(inner.into_iter().filter(|choice| matches!(choice, Choice::Restore { .. })));
                return Ok(Some(at));
            }
            match self.step(address, at)?.or_else(|| self.backtrack(floor)) {
                Some(next) => (address, at) = next,
                None => return Ok(None),
            }
        }
    }

    /// Returns the next address and position, or `None` if the instruction fails.
    #[inline]
    fn step(&mut self, address: usize, at: usize) -> Result<Option<(usize, usize)>, Flaw> {
        let resume = |address: usize| Choice::Resume { address: address as u32, at: at as u32 };
        let onward = |end: Option<usize>| end.map(|end| (address + 1, end));
        Ok(match self.program.code[address] {
            Instruction::Letters { class, least, most, is_backward } => {
                let (count, start) = self.letters(class, least, at, is_backward)?;
                if count < least || least == most {
                    return Ok(onward((count == least).then_some(start)));
                }
                let (_, end) = self.letters(class, most - least, start, is_backward)?;
                if end != start {
                    self.push(Choice::Shorten { address: address as u32 + 1, at: end as u32, least: start as u32 })?;
                }
                onward(Some(end))
            }
            Instruction::AnyLetter { ref classes, is_backward } => {
                self.steps.spend(classes.len())?;
                let mut ends = classes.iter().map(|class| self.letters(*class, 1, at, is_backward));
                onward(ends.find(|end| !matches!(end, Ok((0, _)))).transpose()?.map(|(_, end)| end))
            }
            Instruction::Start => onward((at == 0).then_some(at)),
            Instruction::End => onward((at == self.text.len()).then_some(at)),
            Instruction::Fork(other) => self.push(resume(other)).map(|()| onward(Some(at)))?,
            Instruction::Jump(target) => Some((target, at)),
            Instruction::Mark(register) => self.set(register, at as u32).map(|()| onward(Some(at)))?,
            Instruction::Unset(ref registers) => {
                self.steps.spend(registers.len())?;
                registers.clone().try_for_each(|register| self.set(register, UNSET)).map(|()| onward(Some(at)))?
            }
            Instruction::BackReference { group, ignores_case, is_backward } => {
                onward(self.repeated_group(group, ignores_case, at, is_backward)?)
            }
            // An unset counter wraps to 0.
            Instruction::Loop { counter, least, most, is_greedy, exit } => {
                match self.registers[counter].wrapping_add(1) {
                    count if count < least => onward(Some(at)),
                    count if count >= most => Some((exit, at)),
                    _ if is_greedy => self.push(resume(exit)).map(|()| onward(Some(at)))?,
                    _ => self.push(resume(address + 1)).map(|()| Some((exit, at)))?,
                }
            }
            Instruction::EndRound { counter, least, head } => match self.registers[counter].wrapping_add(1) {
                // A round that is not required must take a letter.
                count if count >= least && self.registers[counter + 1] as usize == at => None,
                count => self.set(counter, count).map(|()| Some((head, at)))?,
            },
            Instruction::Once { next, is_negated, keeps_position } => match self.run(address + 1, at)? {
                Some(end) if !is_negated => Some((next, if keeps_position { at } else { end })),
                None if is_negated => Some((next, at)),
                _ => None,
            },
            Instruction::Done => None,
        })
    }

    /// Takes the newest choice above `floor`.
    fn backtrack(&mut self, floor: usize) -> Option<(usize, usize)> {
        while self.choices.len() > floor {
            match self.choices.pop()? {
                Choice::Restore { register, value } => self.registers[register as usize] = value,
                Choice::Resume { address, at } => return Some((address as usize, at as usize)),
                Choice::Shorten { address, at, least } => {
                    let at = match at > least {
                        true => self.text.floor_char_boundary(at as usize - 1),
                        false => self.text.ceil_char_boundary(at as usize + 1),
                    };
                    self.choices.extend((at != least as usize).then_some(Choice::Shorten {
                        address,
                        at: at as u32,
                        least,
                    }));
                    return Some((address as usize, at));
                }
            }
        }
        None
    }

    /// Passes at most `most` letters of a class. Returns their number, and the position behind them.
    #[inline]
    fn letters(&mut self, class: usize, most: u32, at: usize, is_backward: bool) -> Result<(u32, usize), Flaw> {
        let (ascii, ranges) = &self.program.classes[class];
        let fits = |letter: &char| match letter.is_ascii() {
            true => ascii >> u32::from(*letter) & 1 == 1,
            false => classes::contains(ranges, *letter),
        };
        let add = |(count, bytes), letter: char| (count + 1, bytes + letter.len_utf8());
        let (count, bytes) = match is_backward {
            true => self.text[..at].chars().rev().take(most as usize).take_while(fits).fold((0, 0), add),
            false => self.text[at..].chars().take(most as usize).take_while(fits).fold((0, 0), add),
        };
        self.steps.spend(bytes / 2).map(|()| (count, if is_backward { at - bytes } else { at + bytes }))
    }

    /// Passes the text of a group. A group that has not matched is empty.
    fn repeated_group(
        &mut self,
        group: usize,
        ignores_case: bool,
        at: usize,
        is_backward: bool,
    ) -> Result<Option<usize>, Flaw> {
        let (start, end) = (self.registers[2 * group] as usize, self.registers[2 * group + 1] as usize);
        let wanted = self.text.get(start..end).unwrap_or_default();
        self.steps.spend(wanted.len() / if ignores_case { 1 } else { 16 })?;
        let end = if is_backward { at.checked_sub(wanted.len()) } else { Some(at + wanted.len()) };
        let found = end.and_then(|end| self.text.get(at.min(end)..at.max(end)));
        let is_alike =
            |found: &str| found.chars().flat_map(char::to_lowercase).eq(wanted.chars().flat_map(char::to_lowercase));
        Ok(end.filter(|_| found.is_some_and(|found| found == wanted || (ignores_case && is_alike(found)))))
    }

    fn set(&mut self, register: usize, value: u32) -> Result<(), Flaw> {
        let old = std::mem::replace(&mut self.registers[register], value);
        if old == value { Ok(()) } else { self.push(Choice::Restore { register: register as u32, value: old }) }
    }

    #[inline]
    fn push(&mut self, choice: Choice) -> Result<(), Flaw> {
        if self.choices.len() >= choices_max(self.text.len()) {
            return Err(Flaw::limit("a pattern needs too much memory to be checked"));
        }
        self.choices.push(choice);
        Ok(())
    }
}

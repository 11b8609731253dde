//! Shows plans and their outcome. No step holds a password.

use crate::declaration::Declaration;
use crate::step::{Phase, Plan, Step, Verb};
use highwater_cli::output::{self, Format};
use highwater_text::quoting::quote;
use highwater_text::words::{counted, first_listed, named};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Gathers the plans of one command. A later plan shows only the steps that the earlier ones lacked.
pub(crate) struct Report {
    /// `None` prints everything on standard error, for a command whose output is something else.
    format: Option<Format>,
    shown: BTreeSet<(Phase, String, Vec<String>, bool)>,
    steps: Vec<Value>,
    counts: [u64; 3],
    notes: BTreeSet<String>,
    missing_users: Vec<String>,
}

impl Report {
    pub(crate) fn new(format: Option<Format>, declared: &Declaration) -> Report {
        let (shown, steps, counts, notes, missing_users) = Default::default();
        let mut report = Report { format, shown, steps, counts, notes, missing_users };
        for (part, places) in &declared.unused {
            report.note(format!("{part} is not used: {}", first_listed(places, 3)));
        }
        report
    }

    pub(crate) fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            output::note(&format!("note: {}", note.replace('\n', " ")));
            self.notes.insert(note);
        }
    }

    pub(crate) fn show(&mut self, plan: &Plan) -> anyhow::Result<()> {
        for step in &plan.steps {
            let key = |is_plain| (step.phase, step.object.clone(), step.details.clone(), is_plain);
            let is_new = !self.shown.contains(&key(true)) && !self.shown.contains(&key(false));
            let is_plain = step.refusal.is_none() && step.losses.is_empty();
            if self.shown.insert(key(is_plain)) && (is_new || !is_plain) {
                self.counts[step.verb as usize] += u64::from(is_new);
                self.show_step(step)?;
            }
        }
        plan.notes.iter().for_each(|note| self.note(note.clone()));
        self.missing_users.clone_from(&plan.missing_users);
        if !plan.missing_users.is_empty() {
            let users = named("user", &Vec::from_iter(plan.missing_users.iter().map(|name| quote(name))));
            self.note(format!(
                "{users} cannot be created without a password; add `password`, or give --secrets DIR with DIR/NAME/password"
            ));
        }
        Ok(())
    }

    fn show_step(&mut self, step: &Step) -> anyhow::Result<()> {
        let Step { object, details, losses, refusal, .. } = step;
        let (verb, place) = (step.verb.word(), step.place.as_ref().map(ToString::to_string));
        if self.format == Some(Format::Json) {
            self.steps.push(json!({
                "action": verb, "object": object, "details": details, "place": place, "losses": losses, "refusal": refusal,
            }));
            return Ok(());
        }
        self.line(format!("{verb} {object}{}{}", if details.is_empty() { "" } else { ": " }, details.join(", ")))?;
        losses.iter().try_for_each(|loss| self.line(format!("  loss: {loss}")))?;
        refusal.iter().try_for_each(|refusal| self.line(format!("  refused: {refusal}")))
    }

    fn line(&self, text: String) -> anyhow::Result<()> {
        if self.format.is_some() {
            return output::line(text);
        }
        output::note(&text.replace('\n', " "));
        Ok(())
    }

    pub(crate) fn into_notes(self) -> BTreeSet<String> {
        self.notes
    }

    pub(crate) fn has_drift(&self) -> bool {
        !self.shown.is_empty() || !self.missing_users.is_empty()
    }

    /// Prints the last line, or all JSON. `is_applied` says that the cluster has made every step.
    pub(crate) fn finish(self, set: Option<&str>, is_applied: bool) -> anyhow::Result<()> {
        if self.format == Some(Format::Json) {
            return output::json(&json!({
                "set": set, "drift": self.has_drift(), "applied": is_applied, "changes": self.steps,
                "missing_users": self.missing_users, "notes": self.notes,
            }));
        }
        let [created, changed, deleted] =
            [Verb::Create, Verb::Change, Verb::Delete].map(|verb| self.counts[verb as usize]);
        let but = match self.missing_users.len() as u64 {
            0 => String::new(),
            count => format!(", but it lacks {}", counted(count, "user")),
        };
        self.line(match (self.shown.is_empty(), is_applied) {
            (true, _) => format!("nothing to change; the cluster matches the files{but}"),
            (false, true) => {
                format!("{created} created, {changed} changed, {deleted} deleted; the cluster matches the files{but}")
            }
            (false, false) => format!("{created} to create, {changed} to change, {deleted} to delete"),
        })
    }
}

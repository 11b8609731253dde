//! The log of a loop that comes to the same result in most rounds.

use highwater_cli::output;

#[derive(Default)]
pub(crate) struct Journal {
    last: String,
}

impl Journal {
    /// Prints the text with the time, unless it repeats the last line.
    pub(crate) fn tell(&mut self, text: String) {
        if text != self.last {
            output::note(&format!("{} {text}", output::time_of_day()));
            self.last = text;
        }
    }
}

//! Asks a person to confirm a command that cannot be undone.

use super::output;
use std::io::{self, IsTerminal};

/// Succeeds if the person types `word`. `outcome` begins the error, and says what did not happen.
pub fn ask(word: &str, outcome: &str) -> anyhow::Result<()> {
    let typed = read(&format!("'{word}'"), outcome, "confirm")?;
    anyhow::ensure!(typed.trim().eq_ignore_ascii_case(word), "{outcome}");
    Ok(())
}

/// Succeeds if the person types the exact `name` of a `noun` such as "topic". Scripts are told to `confirm` with --yes.
pub(crate) fn ask_name(noun: &str, name: &str, outcome: &str, confirm: &str) -> anyhow::Result<()> {
    let typed = read(&format!("the {noun}'s name"), outcome, confirm)?;
    anyhow::ensure!(typed.trim() == name, "{outcome}: this is not the {noun}'s name");
    Ok(())
}

fn read(wanted: &str, outcome: &str, confirm: &str) -> anyhow::Result<String> {
    anyhow::ensure!(io::stdin().is_terminal(), "{outcome}: standard input is no terminal, so {confirm} with --yes");
    output::note(&format!("Type {wanted} to confirm:"));
    let mut typed = String::new();
    io::stdin().read_line(&mut typed)?;
    Ok(typed)
}

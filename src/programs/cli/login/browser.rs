//! Opens an address in the user's browser.

use highwater_text::quoting;
use std::process::{Command, Stdio};

const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// Starts the first program that exists, and does not wait for it. A failure is silent, because the address is printed.
pub(super) fn open(address: &str) {
    let list = std::env::var("BROWSER").ok().filter(|list| !list.is_empty()).unwrap_or_else(|| OPENER.into());
    commands(&list, address).any(|words| {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().is_ok()
    });
}

/// Reads BROWSER: commands with colons between them, in which `%s` stands for the address. No shell sees the address.
fn commands(list: &str, address: &str) -> impl Iterator<Item = Vec<String>> {
    list.split(':').filter_map(move |command| {
        let is_program = highwater_platform::disk::exists(command.as_ref());
        let mut words = if is_program { vec![command.into()] } else { quoting::split(command).ok()? };
        if !words.get(1..)?.iter().any(|word| word.contains("%s")) {
            words.push("%s".into());
        }
        words[1..].iter_mut().for_each(|word| *word = word.replace("%s", address));
        Some(words)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_stays_one_word() {
        let found = Vec::from_iter(commands("one --new::'t wo' --url=%s -x", "https://a/?b c&d"));
        assert_eq!(found, [["one", "--new", "https://a/?b c&d"], ["t wo", "--url=https://a/?b c&d", "-x"]]);
    }
}

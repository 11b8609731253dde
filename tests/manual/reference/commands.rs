//! The generated parts of `docs/reference/commands.md`, from the definition that also prints `--help`.

use super::Part;
use super::markdown::{code, code_block, code_list, link, paragraph, sentence, table, text};
use clap::builder::{PossibleValue, StyledStr};
use clap::{Arg, ArgAction, Command, CommandFactory};
use highwater::entry::command::Cli;

/// The heading of the options that the page lists only once.
const GLOBAL: &str = "Global options";

pub(super) fn parts() -> Vec<Part> {
    let mut root = Cli::command();
    // Gives each command its full name, and the options that it inherits.
    root.build();
    vec![
        ("list", list_below(&root) + &after_help(&root)),
        ("global options", table(["option", "meaning"], root.get_arguments().map(row))),
        ("commands", visible_below(&root).map(section).collect()),
    ]
}

fn visible_below(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().expect("a built command has a full name")
}

fn plain(help: Option<&StyledStr>) -> String {
    help.map(StyledStr::to_string).unwrap_or_default()
}

fn list_below(command: &Command) -> String {
    let row = |inner: &Command| [link(&code(inner.get_name()), full_name(inner)), sentence(&plain(inner.get_about()))];
    table(["command", "purpose"], visible_below(command).map(row))
}

/// Describes a command, and then the commands below it.
fn section(command: &Command) -> String {
    let name = full_name(command);
    let mut page = format!("{} {name}\n\n", "#".repeat(name.split(' ').count()));
    let about = plain(command.get_long_about().or(command.get_about()));
    page.extend(about.split("\n\n").map(|one| paragraph(&sentence(one))));
    let usage = command.clone().render_usage().to_string();
    page += &code_block(usage.trim_start_matches("Usage:").lines().map(str::trim));
    page += &list_below(command);
    page += &arguments(command);
    page += &after_help(command);
    page.extend(visible_below(command).map(section));
    page
}

/// Returns a table of the positional arguments, and a table for each heading of options.
fn arguments(command: &Command) -> String {
    let is_shown = |argument: &&Arg| {
        let is_help = matches!(argument.get_action(), ArgAction::Help);
        !argument.is_hide_set() && !is_help && argument.get_help_heading() != Some(GLOBAL)
    };
    let (positional, options): (Vec<_>, Vec<_>) =
        command.get_arguments().filter(is_shown).partition(|argument| argument.is_positional());
    // The usage names each argument, so one without a help text needs no row.
    let positional = positional.into_iter().map(row).filter(|[_, meaning]| !meaning.is_empty());
    let mut tables = table(["argument", "meaning"], positional);
    let mut headings = vec![None];
    for heading in options.iter().map(|option| option.get_help_heading()) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings {
        tables.extend(heading.map(|heading| format!("{}:\n\n", text(heading))));
        let rows = options.iter().copied().filter(|option| option.get_help_heading() == heading).map(row);
        tables += &table(["option", "meaning"], rows);
    }
    tables
}

fn row(argument: &Arg) -> [String; 2] {
    let short = argument.get_short().map(|short| format!("-{short}"));
    let aliases = argument.get_visible_aliases().into_iter().flatten().map(|alias| format!("--{alias}"));
    let names = code_list(short.into_iter().chain([argument.to_string()]).chain(aliases));

    // A default that is no fixed value stands at the end of the help text.
    let help = plain(argument.get_long_help().or(argument.get_help()));
    let described = help.strip_suffix(']').and_then(|help| help.rsplit_once("[default: "));
    let mut facts = vec![sentence(described.map_or(&help, |(help, _)| help))];
    facts.extend(described.map(|(_, default)| format!("Default: {}", sentence(default))));
    if argument.get_action().takes_values() {
        let defaults = argument.get_default_values().iter().filter(|value| !value.is_empty());
        let defaults = code_list(defaults.map(|value| value.to_string_lossy()));
        facts.extend((!defaults.is_empty()).then(|| format!("Default: {defaults}.")));
        facts.push(values(argument));
    }
    facts.extend(argument.get_env().map(|name| format!("Variable: `{}`.", name.to_string_lossy())));
    facts.retain(|fact| !fact.is_empty());
    [names, facts.join(" ")]
}

fn values(argument: &Arg) -> String {
    let mut values = argument.get_possible_values();
    values.retain(|value| !value.is_hide_set() && !argument.is_hide_possible_values_set());
    if values.is_empty() {
        String::new()
    } else if values.iter().all(|value| value.get_help().is_none()) {
        format!("Values: {}.", code_list(values.iter().map(PossibleValue::get_name)))
    } else {
        let line =
            |value: &PossibleValue| format!("<br>`{}`: {}", value.get_name(), sentence(&plain(value.get_help())));
        values.iter().map(line).collect()
    }
}

/// Returns the examples and notes at the end of the help. Indented lines are aligned in columns, so they become code.
fn after_help(command: &Command) -> String {
    let help = plain(command.get_after_long_help().or(command.get_after_help()));
    let lines: Vec<&str> = help.lines().collect();
    let is_code = |line: &str| line.starts_with("  ");
    let blocks = lines.chunk_by(|one, next| is_code(one) == is_code(next) && !next.is_empty());
    let markdown = |block: &[&str]| match is_code(block[0]) {
        true => code_block(block.iter().map(|line| &line[2..])),
        false => paragraph(&text(&block.join(" "))),
    };
    blocks.map(markdown).collect()
}

//! The levels of this node's loggers, which HIGHWATER_LOG sets and which can change while the node runs.
//!
//! A logger is a target of `tracing`: a crate, or a module of Highwater such as `highwater::replica`. Levels have
//! Kafka's names, because Kafka's tools set them. FATAL silences a logger. Those tools refuse colons, so each
//! logger also has a name with dots, such as `highwater.replica`.

use super::former_names::{present_directives, with_present_names};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The logger from which all others inherit their level.
pub const ROOT: &str = "root";
const LEVELS: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];

const CRATES: [&str; 8] = ["highwater", "h2", "hyper", "openraft", "sled", "tokio", "tonic", "tower"];
const ROOMS: [&str; 10] =
    ["admin", "broker", "cluster", "controller", "group", "kafka", "log", "metadata", "platform", "replica"];
/// Loggers whose level may differ from the start at a time.
const CHANGED_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 200;

/// Applies a whole filter, in the form of HIGHWATER_LOG.
type Apply = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    #[error("logger '{0}' does not exist; describe the broker's loggers to see those that do")]
    UnknownLogger(String),
    #[error("'{0}' is not a log level: use TRACE, DEBUG, INFO, WARN, ERROR or FATAL")]
    UnknownLevel(String),
    #[error("{} loggers have a changed level already; delete one of them first", CHANGED_MAX)]
    TooMany,
    #[error("the log's filter was not changed: {0}")]
    NotApplied(String),
}

pub struct LogLevels {
    /// The filter that the node started with, with the present names of modules.
    start: String,
    changed: Mutex<BTreeMap<String, &'static str>>,
    apply: Apply,
}

static OF_THIS_PROCESS: OnceLock<LogLevels> = OnceLock::new();

/// Sets the levels of this process's log. Only the first call has an effect.
pub fn install(levels: LogLevels) {
    let _kept_the_first = OF_THIS_PROCESS.set(levels);
}

pub fn of_this_process() -> Option<&'static LogLevels> {
    OF_THIS_PROCESS.get()
}

impl LogLevels {
    /// `start` is the filter that the operator gave.
    pub fn new(start: &str, apply: Apply) -> LogLevels {
        LogLevels { start: with_present_names(start), changed: Mutex::default(), apply }
    }

    /// Returns the filter that is in force.
    fn filter(&self) -> String {
        self.filter_with(&self.changed.lock())
    }

    /// Returns the known loggers with their levels. Other modules of Highwater can be named as well. If a level was set
    /// by a former name of a module, both its names are listed.
    pub fn all(&self) -> BTreeMap<String, &'static str> {
        let filter = self.filter();
        let rooms = ROOMS.iter().map(|room| format!("highwater::{room}"));
        let named = directives(&filter).map(|(logger, _)| logger.to_string());
        let names: BTreeSet<String> =
            CRATES.iter().map(|name| name.to_string()).chain(rooms).chain(named).chain([ROOT.to_string()]).collect();
        let spellings = |name: String| {
            let level = level(&filter, &name);
            [(name.replace("::", "."), level), (name, level)]
        };
        names.into_iter().flat_map(spellings).collect()
    }

    /// Sets the levels of some loggers: all of them, or none if one is refused. `None` restores the level from the
    /// start. A change by a former name of a module also applies to its present names, which can be changed on their
    /// own afterwards.
    pub fn change(&self, wanted: &[(String, Option<String>)], validate_only: bool) -> Result<(), LevelError> {
        let mut changed = self.changed.lock();
        let mut next = changed.clone();
        for (given, level) in wanted {
            let logger = &if self.is_known(given) { given.clone() } else { given.replace('.', "::") };
            if !self.is_known(logger) {
                return Err(LevelError::UnknownLogger(given.chars().take(NAME_BYTES_MAX).collect()));
            }
            let level = match level {
                None => None,
                Some(level) => {
                    let known = LEVELS.iter().copied().find(|known| known == level);
                    Some(known.ok_or_else(|| LevelError::UnknownLevel(level.clone()))?)
                }
            };
            for name in present_directives(logger).chain([logger.clone()]) {
                match level {
                    None => next.remove(&name),
                    Some(level) => next.insert(name, level),
                };
            }
        }
        if next.len() > CHANGED_MAX {
            return Err(LevelError::TooMany);
        }
        if !validate_only {
            (self.apply)(&self.filter_with(&next)).map_err(LevelError::NotApplied)?;
            *changed = next;
        }
        Ok(())
    }

    /// Returns the filter with the changed levels. They come last, because the later of two directives for one logger
    /// counts.
    fn filter_with(&self, changed: &BTreeMap<String, &'static str>) -> String {
        let changed = changed.iter().map(|(logger, level)| {
            let level = if *level == "FATAL" { "off" } else { *level };
            if logger == ROOT { level.to_string() } else { format!("{logger}={level}") }
        });
        std::iter::once(self.start.clone()).chain(changed).collect::<Vec<_>>().join(",")
    }

    fn is_known(&self, logger: &str) -> bool {
        let is_path = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b':'));
        logger == ROOT
            || CRATES.contains(&logger)
            || directives(&self.start).any(|(known, _)| known == logger)
            || (logger.len() <= NAME_BYTES_MAX && logger.starts_with("highwater::") && is_path(logger))
    }
}

/// Returns the level of a logger: that of the directive with the longest name that `logger` begins with.
fn level(filter: &str, logger: &str) -> &'static str {
    let matching = directives(filter).filter(|(name, _)| *name == ROOT || logger.starts_with(name));
    let length = |name: &str| if name == ROOT { 0 } else { name.len() };
    // The last of the longest names counts, as in the filter.
    matching.max_by_key(|(name, _)| length(name)).map_or("FATAL", |(_, level)| level)
}

/// Returns the loggers and levels of a filter, without directives about spans and fields.
fn directives(filter: &str) -> impl Iterator<Item = (&str, &'static str)> {
    let level = |text: &str| match text.to_ascii_lowercase().as_str() {
        "trace" | "5" => Some("TRACE"),
        "debug" | "4" => Some("DEBUG"),
        "info" | "3" => Some("INFO"),
        "warn" | "2" => Some("WARN"),
        "error" | "1" => Some("ERROR"),
        "off" | "0" => Some("FATAL"),
        _ => None,
    };
    filter.split(',').map(str::trim).filter(|one| !one.is_empty() && !one.contains(['[', '{'])).filter_map(move |one| {
        match one.split_once('=') {
            Some((logger, given)) => Some((logger, level(given)?)),
            // A single word is a level for all loggers, or a logger at its most detailed level.
            None => Some(level(one).map_or((one, "TRACE"), |level| (ROOT, level))),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn levels(start: &str) -> (LogLevels, Arc<Mutex<String>>) {
        let applied = Arc::new(Mutex::new(String::new()));
        let seen = applied.clone();
        let apply = move |filter: &str| {
            *seen.lock() = filter.to_string();
            Ok(())
        };
        (LogLevels::new(start, Box::new(apply)), applied)
    }

    fn set(levels: &LogLevels, logger: &str, level: Option<&str>) -> Result<(), LevelError> {
        levels.change(&[(logger.to_string(), level.map(str::to_string))], false)
    }

    #[test]
    fn levels_come_from_the_filter_and_change_on_top_of_it() {
        let (levels, applied) = levels("info,sled=warn,highwater::replica=debug,openraft=off");
        let told = |logger: &str| levels.all()[logger];
        assert_eq!([ROOT, "highwater::kafka", "sled"].map(told), ["INFO", "INFO", "WARN"]);
        assert_eq!(["highwater::replica", "openraft"].map(told), ["DEBUG", "FATAL"]);

        set(&levels, "highwater::replica::leader", Some("TRACE")).unwrap();
        set(&levels, ROOT, Some("ERROR")).unwrap();
        assert!(applied.lock().ends_with(",highwater::replica::leader=TRACE,ERROR"), "{}", applied.lock());
        assert_eq!(["highwater::replica::leader", "highwater::kafka"].map(told), ["TRACE", "ERROR"]);
        set(&levels, ROOT, None).unwrap();
        assert_eq!(["highwater::replica::leader", "highwater::kafka"].map(told), ["TRACE", "INFO"]);
    }

    #[test]
    fn listed_levels_can_be_set_and_unknown_loggers_cannot() {
        let (levels, applied) = levels("warn");
        for (logger, level) in levels.all() {
            assert_eq!(set(&levels, &logger, Some(level)), Ok(()), "{logger}");
        }
        let before = applied.lock().clone();
        assert!(matches!(set(&levels, "kafka.log.LogCleaner", Some("INFO")), Err(LevelError::UnknownLogger(_))));
        assert!(matches!(set(&levels, "highwater::a=b,trace", Some("INFO")), Err(LevelError::UnknownLogger(_))));
        assert!(matches!(set(&levels, ROOT, Some("loud")), Err(LevelError::UnknownLevel(_))));
        assert_eq!(*applied.lock(), before);
        let many = (0..200).map(|number| (format!("highwater::m{number}"), Some("INFO".to_string())));
        assert_eq!(levels.change(&many.collect::<Vec<_>>(), false), Err(LevelError::TooMany));
    }

    #[test]
    fn a_name_with_dots_is_the_same_logger() {
        let (levels, applied) = levels("info");
        assert_eq!(levels.all()["highwater.replica"], "INFO");
        set(&levels, "highwater.replica", Some("DEBUG")).unwrap();
        assert!(applied.lock().ends_with(",highwater::replica=DEBUG"), "{}", applied.lock());
        assert_eq!(["highwater.replica", "highwater::replica"].map(|logger| levels.all()[logger]), ["DEBUG"; 2]);
        set(&levels, "highwater.replica", None).unwrap();
        assert_eq!(*applied.lock(), "info");
    }

    #[test]
    fn a_filter_with_a_former_name_sets_the_level_of_the_present_module() {
        let (levels, _) = levels("info,highwater::group::shell=debug");
        let all = levels.all();
        assert_eq!((all["highwater::group::shell"], all["highwater::group::runtime"]), ("DEBUG", "DEBUG"));
        assert_eq!(all["highwater::group"], "INFO");
    }

    #[test]
    fn a_level_that_is_set_by_a_former_name_changes_the_present_module() {
        let (former, present) = ("highwater::log::remover", "highwater::log::disk::folder::remover");
        let (levels, applied) = levels("info,highwater::log::disk::folder::remover=warn");
        set(&levels, former, Some("TRACE")).unwrap();
        assert!(applied.lock().contains(&format!("{present}=TRACE")), "{}", applied.lock());
        assert_eq!([former, present].map(|logger| levels.all()[logger]), ["TRACE", "TRACE"]);

        set(&levels, present, Some("ERROR")).unwrap();
        assert_eq!(levels.all()[present], "ERROR", "the later change counts");
        set(&levels, present, None).unwrap();
        assert_eq!(levels.all()[present], "WARN", "the present name is enough to delete the level");

        set(&levels, former, Some("DEBUG")).unwrap();
        set(&levels, former, None).unwrap();
        let all = levels.all();
        assert_eq!(all[present], "WARN");
        assert!(!all.contains_key(former));
    }

    #[test]
    fn a_filter_of_tracing_takes_the_later_of_two_directives() {
        let filter = tracing_subscriber::EnvFilter::new("info,sled=warn,sled=TRACE,ERROR");
        let text = filter.to_string().to_lowercase();
        assert!(text.contains("sled=trace") && text.contains("error") && !text.contains("info"), "{text}");
    }
}

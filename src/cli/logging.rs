//! The node's log: lines on standard error, filtered by `HIGHWATER_LOG`.

use crate::telemetry::escape::escaped;
use crate::telemetry::former_names::with_present_names;
use crate::telemetry::log_levels::{self, LogLevels};
use crate::telemetry::recent_log::RememberedStderr;
use std::io::IsTerminal;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

/// The variable with the filter, such as `info` or `info,highwater::replica=debug`.
pub const VARIABLE: &str = "HIGHWATER_LOG";
/// The default filter. sled and h2 log more at info than an operator can use. openraft logs each refused connection of
/// an election as an error; its important news (the leader, a stopped core) is logged by the metadata module.
const DEFAULT: &str = "info,sled=warn,h2=warn,hyper=warn,tower=warn,openraft=off";

/// Starts the log of this process. Call it once, before anything is logged.
pub fn start() {
    let given = std::env::var(VARIABLE).ok().filter(|filter| !filter.is_empty());
    let wanted = given.as_deref().unwrap_or(DEFAULT);
    let (start, filter, refused) = match EnvFilter::try_new(with_present_names(wanted)) {
        Ok(parsed) => (wanted, parsed, None),
        Err(error) => (DEFAULT, EnvFilter::new(DEFAULT), Some(error)),
    };
    let log = tracing_subscriber::fmt()
        .fmt_fields(EscapedFields)
        .with_env_filter(filter)
        .with_writer(|| RememberedStderr)
        .with_ansi(std::io::stderr().is_terminal())
        // Without this, a line that cannot be written, because the disk is full or the pipe closed, is reported by
        // `eprintln!`. That panics for the same reason and ends the node.
        .log_internal_errors(false)
        .with_filter_reloading();
    let handle = log.reload_handle();
    log.init();
    let apply = move |filter: &str| {
        let filter = EnvFilter::try_new(filter).map_err(|error| error.to_string())?;
        handle.reload(filter).map_err(|error| error.to_string())
    };
    log_levels::install(LogLevels::new(start, Box::new(apply)));
    if let Some(error) = refused {
        tracing::warn!(%error, "the filter in {VARIABLE} is wrong, so the default '{DEFAULT}' is used");
    }
}

/// Escapes the message and all fields of a log line, so that no text from a client can forge another line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escaped(&text))
    }
}

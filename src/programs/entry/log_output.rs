//! The node's log: lines on standard error, as text or JSON, filtered by `HIGHWATER_LOG`.

use highwater_telemetry::former_names::with_present_names;
use highwater_telemetry::log_levels::{self, LogLevels};
use highwater_telemetry::recent_log::RememberedStderr;
use highwater_text::escape::{escaped, escaped_json};
use std::io::{self, IsTerminal, Write};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

/// The variable with the filter, such as `info` or `info,highwater::replica=debug`.
pub const VARIABLE: &str = "HIGHWATER_LOG";
/// The default filter. sled and h2 log more at info than an operator can use. openraft logs each refused connection of
/// an election as an error; its important news (the leader, a stopped core) is logged by the metadata module.
const DEFAULT: &str = "info,sled=warn,h2=warn,hyper=warn,tower=warn,openraft=off";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// Starts the log of this process. Call it once, before anything is logged.
pub(crate) fn start(format: LogFormat) {
    let given = std::env::var(VARIABLE).ok().filter(|filter| !filter.is_empty());
    let wanted = given.as_deref().unwrap_or(DEFAULT);
    let (start, filter, refused) = match EnvFilter::try_new(with_present_names(wanted)) {
        Ok(parsed) => (wanted, parsed, None),
        Err(error) => (DEFAULT, EnvFilter::new(DEFAULT), Some(error)),
    };
    // Without `log_internal_errors(false)`, a line that cannot be written, because the disk is full or the pipe closed,
    // is reported by `eprintln!`. That panics for the same reason and ends the node.
    let lines = tracing_subscriber::fmt::layer().with_writer(|| RememberedStderr).log_internal_errors(false);
    let lines = match format {
        LogFormat::Text => lines.fmt_fields(EscapedFields).with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines
            .with_writer(|| EscapedJson)
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .boxed(),
    };
    let (filter, handle) = reload::Layer::new(filter);
    tracing_subscriber::registry().with(filter).with(lines).init();
    let apply = move |filter: &str| {
        let filter = EnvFilter::try_new(filter).map_err(|error| error.to_string())?;
        handle.reload(filter).map_err(|error| error.to_string())
    };
    log_levels::install(LogLevels::new(start, Box::new(apply)));
    if let Some(error) = refused {
        logging::warn!(%error, "the filter in {VARIABLE} is wrong, so the default '{DEFAULT}' is used");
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

/// Escapes the characters that JSON allows in strings and that terminals obey. Each write is one line of the log.
struct EscapedJson;

impl Write for EscapedJson {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let json = escaped_json(String::from_utf8_lossy(line).into_owned());
        RememberedStderr.write_all(json.as_bytes()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        RememberedStderr.flush()
    }
}

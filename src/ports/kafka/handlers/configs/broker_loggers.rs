//! The levels of this broker's log as Kafka's `broker-loggers`. They are read and changed on this broker only, and
//! are lost when the process ends.

use super::resource::{DELETE, SET, check_is_me};
use crate::errors::{Code, ErrorReply};
use crate::names::text;
use highwater_ids::BrokerId;
use highwater_metadata::config_view::Source;
use highwater_telemetry::log_levels::{LevelError, LogLevels, ROOT};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;

/// The most changes that one log line names.
const TOLD_MAX: usize = 10;

fn of_broker<'a>(levels: Option<&'a LogLevels>, me: BrokerId, name: &str) -> Result<&'a LogLevels, ErrorReply> {
    check_is_me(me, name)?;
    levels.ok_or_else(|| ErrorReply::new(Code::InvalidRequest, "this process writes no log, so it has no log levels"))
}

/// Returns one row for each logger.
pub(crate) fn describe(
    levels: Option<&LogLevels>,
    me: BrokerId,
    name: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, ErrorReply> {
    let rows = of_broker(levels, me, name)?.all().into_iter().map(|(logger, level)| {
        DescribeConfigsResourceResult::default()
            .with_name(text(&logger))
            .with_value(Some(text(level)))
            .with_config_source(Source::BrokerLogger as i8)
            .with_documentation(None)
    });
    Ok(rows.collect())
}

/// Changes all the levels that a request names, or none of them.
pub(crate) fn alter(
    levels: Option<&LogLevels>,
    me: BrokerId,
    name: &str,
    configs: &[AlterableConfig],
    validate_only: bool,
) -> Result<(), ErrorReply> {
    let levels = of_broker(levels, me, name)?;
    let wanted = configs.iter().map(|config| {
        let logger = config.name.to_string();
        match (config.config_operation, &config.value) {
            (SET, Some(level)) => Ok((logger, Some(level.to_string()))),
            (SET, None) => Err(ErrorReply::new(Code::InvalidConfig, format!("no level is given for logger {logger}"))),
            (DELETE, _) if logger == ROOT => {
                Err(ErrorReply::new(Code::InvalidRequest, "the root logger must have a level; set another one instead"))
            }
            (DELETE, _) => Ok((logger, None)),
            _ => Err(ErrorReply::new(Code::InvalidRequest, "a logger's level can only be set or deleted")),
        }
    });
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    levels.change(&wanted, validate_only).map_err(|error| {
        let code = match error {
            LevelError::UnknownLogger(_) | LevelError::UnknownLevel(_) => Code::InvalidConfig,
            LevelError::TooMany => Code::InvalidRequest,
            LevelError::NotApplied(_) => Code::UnknownServerError,
        };
        ErrorReply::new(code, error.to_string())
    })?;
    if !validate_only {
        let first: Vec<_> = wanted.iter().take(TOLD_MAX).collect();
        logging::info!(count = wanted.len(), ?first, "log levels changed");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(name: &str, operation: i8, value: Option<&str>) -> AlterableConfig {
        AlterableConfig::default().with_name(text(name)).with_config_operation(operation).with_value(value.map(text))
    }

    #[test]
    fn levels_are_set_deleted_and_refused_with_kafkas_codes() {
        let levels = LogLevels::new("info", Box::new(|_| Ok(())));
        let me = BrokerId(1);
        let ask = |broker: &str, config: AlterableConfig, validate_only| {
            alter(Some(&levels), me, broker, &[config], validate_only).map_err(|failed| failed.code.code())
        };
        let level = |logger: &str| {
            let rows = describe(Some(&levels), me, "1").unwrap();
            rows.into_iter().find(|row| &*row.name == logger).unwrap().value.unwrap().to_string()
        };
        assert_eq!(ask("1", config("highwater::kafka", SET, Some("DEBUG")), true), Ok(()));
        assert_eq!(level("highwater::kafka"), "INFO", "only checked");
        assert_eq!(ask("1", config("highwater::kafka", SET, Some("DEBUG")), false), Ok(()));
        assert_eq!(level("highwater::kafka"), "DEBUG");
        assert_eq!(ask("1", config("highwater::kafka", DELETE, None), false), Ok(()));
        assert_eq!(level("highwater::kafka"), "INFO");
        assert_eq!(ask("1", config("kafka.log.LogCleaner", SET, Some("DEBUG")), false), Err(40));
        assert_eq!(ask("1", config(ROOT, SET, Some("loud")), false), Err(40));
        assert_eq!(ask("1", config(ROOT, DELETE, None), false), Err(42));
        assert_eq!(ask("1", config(ROOT, 2, Some("INFO")), false), Err(42));
        assert_eq!(ask("2", config(ROOT, SET, Some("INFO")), false), Err(42));
        assert!(alter(None, me, "1", &[], false).is_err());
    }
}

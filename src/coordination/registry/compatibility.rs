//! Compares a new schema with the versions of its subject, as the subject's level demands.

use super::contract::Metadata;
use super::error::Outcome;
use super::settings::Config;
use super::unparsed;
use super::view::{Found, Shown, View};
use highwater_schema::Schema;
use highwater_schema::breaks::{BREAKS_MAX, Direction};

/// Returns the changes that the level forbids. They come from the newest version that has any, or from `only`.
pub(crate) fn breaks(
    view: &View,
    subject: &str,
    config: &Config,
    (schema, metadata): (&Schema, Option<&Metadata>),
    only: Option<Found>,
) -> Outcome<Vec<String>> {
    let (level, is_transitive) =
        config.level().strip_suffix("_TRANSITIVE").map_or((config.level(), false), |level| (level, true));
    let directions: &[Direction] = match level {
        "NONE" => return Ok(Vec::new()),
        "BACKWARD" => &[Direction::Backward],
        "FORWARD" => &[Direction::Forward],
        _ => &[Direction::Backward, Direction::Forward],
    };
    let is_lenient = config.compatibility_policy.as_deref() == Some("LENIENT");
    let group_of =
        |metadata: Option<&Metadata>| metadata?.properties.get(config.compatibility_group.as_ref()?).cloned();
    let group = group_of(metadata);
    let all = only.is_none().then(|| view.versions(subject, Shown::Live).rev());
    for earlier in only.into_iter().chain(all.into_iter().flatten()) {
        if group.is_some() && group_of(view.content(&earlier)?.metadata.as_ref()) != group {
            continue;
        }
        let mut found = Vec::new();
        match view.parsed(&earlier) {
            Ok(old) => {
                for text in directions.iter().flat_map(|direction| view.breaks((&old, schema), *direction, is_lenient))
                {
                    found.extend(Some(text).filter(|text| !found.contains(text)));
                }
            }
            Err(_) if config.validate_new_schemas == Some(false) => continue,
            Err(error) => found.push(format!(
                "the earlier schema cannot be read ({error}); to compare only with the other versions, {}",
                unparsed::remedy(subject)
            )),
        }
        if !found.is_empty() {
            found.extend((found.len() >= BREAKS_MAX).then(|| "there may be more".to_string()));
            found.push(format!("compared with version {} under {}", earlier.version, config.level()));
            return Ok(found);
        }
        if !is_transitive {
            break;
        }
    }
    Ok(Vec::new())
}

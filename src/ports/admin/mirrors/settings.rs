//! Translates a link's settings between the API and the image, and refuses wrong ones.

use highwater_metadata::image::mirrors::{LinkSettings, SCHEMAS_OPTION};
use highwater_metadata::topic_names::check_name;
use highwater_mirror::sync::schemas::is_url;
use highwater_mirror::sync::selection::{EXCLUDE_TOPICS, REPLICATION_FACTOR, SKIP_ACLS, Selection, UNDERSCORED_TOPICS};
use highwater_proto::admin::MirrorSettings;
use tonic::Status;

pub(crate) fn decode(given: MirrorSettings) -> Result<(LinkSettings, Selection), Status> {
    let MirrorSettings { source, topics, exclude_topics, groups, credentials, skip_acls, replication_factor, schemas } =
        given;
    if source.is_empty() {
        return Err(Status::invalid_argument("name the source's bootstrap servers with --source HOST:PORT"));
    }
    let bootstrap: Vec<String> = source.iter().map(|address| address.trim().to_string()).collect();
    // The address is left out of the message, because a URL may hold a password.
    if !bootstrap.iter().all(|address| is_host_and_port(address)) {
        return Err(Status::invalid_argument("each address of the source must have the form HOST:PORT"));
    }
    if replication_factor.is_some_and(|count| !(1..=i32::from(i16::MAX)).contains(&count)) {
        return Err(Status::invalid_argument("the replication factor must be between 1 and the number of brokers"));
    }
    // The URL is left out of the message, because it may hold a password.
    if schemas
        .as_ref()
        .is_some_and(|schemas| schemas.contains('@') || !(is_url(schemas) || check_name(schemas).is_ok()))
    {
        return Err(Status::invalid_argument(
            "--schemas takes a URL such as http://registry:8081, or a topic such as _schemas; a password belongs into \
             the file of --credentials",
        ));
    }
    let options = [
        (SCHEMAS_OPTION, schemas),
        (EXCLUDE_TOPICS, exclude_topics),
        (SKIP_ACLS, skip_acls.then(|| "true".to_string())),
        (REPLICATION_FACTOR, replication_factor.map(|count| count.to_string())),
        (UNDERSCORED_TOPICS, Some("true".to_string())),
    ];
    let options = options.into_iter().filter_map(|(name, value)| Some((name.to_string(), value?))).collect();
    let settings = LinkSettings { bootstrap, credentials, topics, groups, options };
    let selection = Selection::of(&settings).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok((settings, selection))
}

pub(crate) fn encode(settings: &LinkSettings) -> MirrorSettings {
    MirrorSettings {
        source: settings.bootstrap.clone(),
        topics: settings.topics.clone(),
        exclude_topics: settings.options.get(EXCLUDE_TOPICS).cloned(),
        groups: settings.groups.clone(),
        credentials: settings.credentials.clone(),
        skip_acls: settings.options.contains_key(SKIP_ACLS),
        replication_factor: settings.options.get(REPLICATION_FACTOR).and_then(|count| count.parse().ok()),
        schemas: settings.schemas().map(str::to_string),
    }
}

/// Returns a link's settings with the given ones in their place.
pub(crate) fn merge(given: MirrorSettings, stored: &LinkSettings) -> MirrorSettings {
    let stored = encode(stored);
    let either = |given: Vec<String>, stored| if given.is_empty() { stored } else { given };
    MirrorSettings {
        source: either(given.source, stored.source),
        topics: either(given.topics, stored.topics),
        exclude_topics: given.exclude_topics.or(stored.exclude_topics),
        groups: either(given.groups, stored.groups),
        credentials: given.credentials.or(stored.credentials),
        skip_acls: given.skip_acls || stored.skip_acls,
        replication_factor: given.replication_factor.or(stored.replication_factor),
        schemas: given.schemas.or(stored.schemas),
    }
}

/// Returns the topics that `reverse` may take. Settings without a pattern select all that are not excluded.
pub(crate) fn reversible(settings: &MirrorSettings) -> Result<Selection, Status> {
    let topics = if settings.topics.is_empty() { vec![".*".into()] } else { settings.topics.clone() };
    let excluded = settings.exclude_topics.iter().map(|pattern| (EXCLUDE_TOPICS.to_string(), pattern.clone()));
    let options = excluded.chain([(UNDERSCORED_TOPICS.to_string(), "true".to_string())]).collect();
    let selection = Selection::of(&LinkSettings { topics, options, ..LinkSettings::default() });
    selection.map_err(|error| Status::invalid_argument(error.to_string()))
}

fn is_host_and_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_[]:%".contains(c));
        is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

//! Lists the interfaces of the present build, as lines "name = meaning" that can be compared with those of a release.

use super::layout::trace;
use clap::{ArgAction, CommandFactory};
use highwater::config::definition::{Definition, Kind};
use highwater::config::node::NodeConfig;
use highwater::config::{broker, group, topic};
use highwater::metadata::command::{Answer, Command};
use highwater::metadata::image::Image;
use highwater::metadata::intent::{Intent, IntentAnswer};
use highwater::metadata::raft::election_state::{PreVote, PreVoteAnswer};
use highwater::metadata::raft::messages::{AppendEntriesResponse, InstallSnapshotRequest, PieceOutcome, VoteRequest};
use highwater::metadata::raft::types;
use highwater::telemetry;
use highwater::wire::apis;
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

type Lines = BTreeSet<String>;

/// Returns the released lines that are missing now and were not given up. A changed line is shown with its new meaning.
pub fn missing_or_changed(released: &str, present: &Lines, given_up: &Lines) -> Vec<String> {
    let missing = released.lines().filter(|line| !present.contains(*line) && !given_up.contains(*line));
    missing
        .map(|line| {
            let named = line.split_once(" = ").map(|(name, _)| format!("{name} = "));
            match named.and_then(|named| present.iter().find(|now| now.starts_with(&named))) {
                Some(now) => format!("changed: {line}, now {now}"),
                None => format!("removed: {line}"),
            }
        })
        .collect()
}

/// Lists commands and options with their environment variables, defaults and possible values.
pub fn commands() -> Lines {
    fn visit(command: &clap::Command, name: &str, lines: &mut Lines) {
        lines.insert(name.to_string());
        for argument in command.get_arguments().filter(|argument| !argument.is_global_set() || !name.contains(' ')) {
            let id = match (argument.get_long(), argument.get_short()) {
                (Some(long), _) => format!("--{long}"),
                (None, Some(short)) => format!("-{short}"),
                (None, None) => format!("<{}>", argument.get_index().unwrap_or(0)),
            };
            let many = argument.get_num_args().is_some_and(|count| count.max_values() > 1);
            let meaning = match argument.get_action() {
                ArgAction::Set if !many => "a value",
                ArgAction::Set | ArgAction::Append => "values",
                _ => "a switch",
            };
            lines.insert(format!("{name} {id} = {meaning}"));
            if !argument.is_required_set() {
                lines.insert(format!("{name} {id} may be left out"));
            }
            if let (Some(_), Some(short)) = (argument.get_long(), argument.get_short()) {
                lines.insert(format!("{name} -{short} = --{}", argument.get_long().unwrap_or_default()));
            }
            for alias in argument.get_all_aliases().unwrap_or_default() {
                lines.insert(format!("{name} --{alias}"));
            }
            if let Some(variable) = argument.get_env() {
                lines.insert(format!("{} = {name} {id}", variable.display()));
            }
            if matches!(argument.get_action(), ArgAction::Set | ArgAction::Append) {
                for default in argument.get_default_values() {
                    lines.insert(format!("{name} {id} by default = {}", default.display()));
                }
                for value in argument.get_possible_values() {
                    lines.insert(format!("{name} {id} {}", value.get_name()));
                }
            }
        }
        for command in command.get_subcommands().filter(|command| command.get_name() != "help") {
            visit(command, &format!("{name} {}", command.get_name()), lines);
        }
    }
    let mut command = highwater::entry::command::Cli::command();
    command.build();
    let mut lines = Lines::new();
    visit(&command, "highwater", &mut lines);
    lines.insert(format!("{} filters the log", highwater::entry::log_output::VARIABLE));
    lines
}

/// Lists the loggers: the modules that write to the log, and their former names.
pub fn loggers() -> Lines {
    fn visit(folder: &Path, name: &str, lines: &mut Lines) {
        for entry in fs::read_dir(folder).expect("src is readable") {
            let path = entry.expect("an entry").path();
            let stem = path.file_stem().expect("a name").to_string_lossy().into_owned();
            let name = if stem == "mod" || stem == "lib" { name.to_string() } else { format!("{name}::{stem}") };
            if path.is_dir() {
                visit(&path, &name, lines);
            } else if path.extension().is_some_and(|extension| extension == "rs")
                && fs::read_to_string(&path).expect("readable").contains("logging::")
            {
                lines.insert(name);
            }
        }
    }
    let former = telemetry::former_names::MOVED.iter().map(|(former, _)| format!("highwater::{former}"));
    let mut lines: Lines = former.collect();
    // The directories that group the crates are no part of a logger's name.
    let groups = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).expect("src is readable");
    let groups = groups.map(|entry| entry.expect("an entry").path()).filter(|path| path.is_dir());
    groups.for_each(|group| visit(&group, "highwater", &mut lines));
    // The modules below a moved one move with it.
    let below_moved = telemetry::former_names::MOVED.iter().flat_map(|(former, present)| {
        let present = format!("highwater::{present}::");
        lines.iter().filter_map(move |name| Some(format!("highwater::{former}::{}", name.strip_prefix(&present)?)))
    });
    let below_moved: Vec<String> = below_moved.collect();
    lines.extend(below_moved);
    lines
}

/// Returns new required arguments of released commands.
pub fn newly_required(released: &Lines, present: &Lines) -> Vec<String> {
    // A line such as `-g = --group` only names a short form. The long form's own lines say whether it is required.
    let meanings = present.iter().filter_map(|line| line.split_once(" = "));
    let arguments = meanings.filter(|(_, meaning)| !meaning.starts_with("--")).map(|(name, _)| name);
    let required = arguments.filter(|name| !present.contains(&format!("{name} may be left out")));
    let of_released = |name: &&str| {
        name.rsplit_once(' ').is_some_and(|(command, argument)| {
            argument.starts_with(['-', '<']) && released.contains(command) && !argument.ends_with("default")
        })
    };
    let is_known = |name: &str| released.iter().any(|line| line.starts_with(&format!("{name} = ")));
    required.filter(of_released).filter(|name| !is_known(name)).map(String::from).collect()
}

/// Checks a config value that a release accepted. The line has the resource, the name and the value. Returns the error
/// if the value is refused now.
pub fn refused_value(line: &str) -> Option<String> {
    let mut words = line.splitn(3, ' ');
    let (resource, name, value) = (words.next()?, words.next()?, words.next().unwrap_or_default());
    let taken = match resource {
        "broker" => broker::validate(name, value),
        "topic" => topic::normalise(name, value).map(drop),
        _ => group::normalise(name, value, &broker::BrokerConfigs::default()).map(drop),
    };
    taken.err().map(|error| format!("{line}: {error}"))
}

/// Lists the keys of each event's JSON.
pub fn events() -> Lines {
    use highwater::proto::admin::{Event, event::Kind};
    macro_rules! kinds {
        ($($kind:ident)*) => { [$(Kind::$kind(Default::default())),*] };
    }
    let kinds = kinds![BrokerRegistered BrokerFenced BrokerUnfenced BrokerShuttingDown BrokerUnregistered TopicCreated TopicDeleted PartitionsAdded LeaderElected IsrChanged ConfigChanged GroupChanged FeatureFinalized ControllerElected ReassignmentBegan ReassignmentCompleted ReassignmentCancelled BrokerDraining ReplicaDamaged MirrorChanged];
    let mut lines = Lines::new();
    for kind in kinds {
        let event = highwater::cli::events::to_json(1, &Event { kind: Some(kind), ..Event::default() });
        let name = event["event"].as_str().expect("a name");
        lines.extend(event.as_object().expect("an object").keys().map(|key| format!("{name}.{key}")));
    }
    lines
}

/// Lists the keys of a node's file with their environment variables, and the Kafka-named configs.
pub fn configs() -> Lines {
    let mut lines = Lines::new();
    for (resource, definitions) in
        [("broker", broker::definitions()), ("topic", topic::definitions()), ("group", group::definitions())]
    {
        definitions.iter().for_each(|definition| config(resource, definition, &mut lines));
    }
    for (key, variable, value) in NODE_KEYS {
        let base = [("node_id", "1"), ("data_dir", "/d")].map(|(key, value)| (key.to_string(), value.to_string()));
        let (others, given) = (base.iter().filter(|(name, _)| name != key), (key.to_string(), value.to_string()));
        let others: Vec<_> = others.cloned().collect();
        let by_key = NodeConfig::load(None, [], &[&others[..], &[given]].concat());
        if by_key.is_ok() {
            lines.insert(key.to_string());
        }
        if by_key.is_ok() && by_key == NodeConfig::load(None, [(variable.to_string(), value.to_string())], &others) {
            lines.insert(format!("{variable} = {key}"));
        }
    }
    lines
}

/// Each key of a node's file with its environment variable and a valid value.
const NODE_KEYS: [(&str, &str, &str); 14] = [
    ("node_id", "HIGHWATER_NODE_ID", "7"),
    ("data_dir", "HIGHWATER_DATA_DIR", "/data"),
    ("roles", "HIGHWATER_ROLES", "broker"),
    ("rack", "HIGHWATER_RACK", "a"),
    ("controllers", "HIGHWATER_CONTROLLERS", "1@a:1,2@b:1"),
    ("listeners.inner.bind", "HIGHWATER_LISTENERS_INNER_BIND", "127.0.0.1:1"),
    ("listeners.inner.advertised", "HIGHWATER_LISTENERS_INNER_ADVERTISED", "a:1"),
    ("cluster_listener.bind", "HIGHWATER_CLUSTER_LISTENER_BIND", "127.0.0.1:1"),
    ("cluster_listener.advertised", "HIGHWATER_CLUSTER_LISTENER_ADVERTISED", "a:1"),
    ("admin_listener.bind", "HIGHWATER_ADMIN_LISTENER_BIND", "127.0.0.1:1"),
    ("admin_listener.advertised", "HIGHWATER_ADMIN_LISTENER_ADVERTISED", "a:1"),
    ("replica_listener.bind", "HIGHWATER_REPLICA_LISTENER_BIND", "127.0.0.1:1"),
    ("replica_listener.advertised", "HIGHWATER_REPLICA_LISTENER_ADVERTISED", "a:1"),
    ("kafka.num.partitions", "HIGHWATER_KAFKA_NUM_PARTITIONS", "3"),
];

fn config(resource: &str, definition: &Definition, lines: &mut Lines) {
    let name = format!("{resource} {}", definition.name);
    let (kind, values) = match definition.kind {
        Kind::Boolean => ("true or false", &[][..]),
        Kind::Int { .. } | Kind::IntOrAuto { .. } => ("a number", &[][..]),
        Kind::Decimal { .. } => ("a decimal number", &[][..]),
        Kind::Text | Kind::Secret => ("text", &[][..]),
        Kind::List => ("a list", &[][..]),
        Kind::OneOf(values) | Kind::OneOfAnyCase(values) => ("one of some", values),
        Kind::ListOf(values) => ("a list of some", values),
        Kind::AddressCounts => ("addresses", &[][..]),
        Kind::Replicas => ("replicas", &[][..]),
    };
    lines.insert(format!("{name} = {kind}"));
    lines.insert(format!("{name} by default = {}", definition.default));
    lines.extend(values.iter().map(|value| format!("{name} {value}")));
}

/// Lists the services, methods, messages and enums of all gRPC ports.
pub fn grpc() -> Lines {
    fn message(package: &str, found: &DescriptorProto, lines: &mut Lines) {
        let name = format!("{package}.{}", found.name());
        for field in &found.field {
            let kind = match field.r#type() {
                Type::Message | Type::Enum => field.type_name().trim_start_matches('.').to_string(),
                simple => simple.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
            };
            let repeated = if field.label() == Label::Repeated { "repeated " } else { "" };
            lines.insert(format!("{name} {} = {repeated}{kind} {}", field.number(), field.name()));
        }
        found.nested_type.iter().for_each(|nested| message(&name, nested, lines));
        found.enum_type.iter().for_each(|nested| enumeration(&name, nested, lines));
    }
    fn enumeration(package: &str, found: &EnumDescriptorProto, lines: &mut Lines) {
        for value in &found.value {
            lines.insert(format!("{package}.{} {} = {}", found.name(), value.number(), value.name()));
        }
    }
    let set = FileDescriptorSet::decode(highwater::proto::DESCRIPTORS).expect("the build's own");
    let mut lines = Lines::new();
    for file in &set.file {
        file.message_type.iter().for_each(|found| message(file.package(), found, &mut lines));
        file.enum_type.iter().for_each(|found| enumeration(file.package(), found, &mut lines));
        for service in &file.service {
            for method in &service.method {
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                lines.insert(format!(
                    "{}.{}/{} = {}{} → {}{}",
                    file.package(),
                    service.name(),
                    method.name(),
                    stream(method.client_streaming()),
                    method.input_type().trim_start_matches('.'),
                    stream(method.server_streaming()),
                    method.output_type().trim_start_matches('.'),
                ));
            }
        }
    }
    lines
}

pub fn metrics() -> Lines {
    let mut lines = Lines::new();
    for metric in telemetry::metrics::ALL {
        let kind = metric.kind.name();
        lines.insert(format!("{} = {kind} of {}", metric.name, metric.unit));
        if let Some(label) = &metric.label {
            lines.extend(label.values.iter().map(|value| format!("{} {}={value}", metric.name, label.name)));
        }
        lines.extend(metric.open.iter().map(|label| format!("{} {label}=…", metric.name)));
    }
    lines
}

/// Lists the fields of all types in the metadata log, in snapshots, and in messages between nodes.
pub fn layout() -> Lines {
    let mut lines = Lines::new();
    trace::<(Command, Answer, Intent, IntentAnswer)>(&mut lines);
    trace::<(Image, types::Entry, types::Vote)>(&mut lines);
    trace::<(AppendEntriesRequest<types::RaftTypes>, AppendEntriesResponse)>(&mut lines);
    trace::<(VoteRequest, VoteResponse<types::RaftTypes>, PreVote, PreVoteAnswer)>(&mut lines);
    trace::<(InstallSnapshotRequest, PieceOutcome)>(&mut lines);
    lines
}

/// Returns a line for each API version that ApiVersions advertises.
pub fn kafka() -> Lines {
    let versions = apis::served(false).flat_map(|api| {
        (api.advertised_min..=api.max).map(move |version| format!("{} {} version {version}", api.key, api.name))
    });
    versions.collect()
}

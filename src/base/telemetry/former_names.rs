//! Former names of modules in filters of the log.
//!
//! The name of a logger is the path of a module, and modules move between releases. Filters that name a module of an
//! earlier release keep working: each of their directives also applies to the modules that have this code now.

/// The modules of earlier releases whose log lines come from another module now. A module whose lines come from several
/// modules has several entries. The modules below a moved one move with it.
pub const MOVED: &[(&str, &str)] = &[
    ("admin::audit::log", "security::audit::log"),
    ("admin::gate::tokens", "admin_api::tokens"),
    ("admin::tier", "admin::backup"),
    ("admin_context", "admin::context"),
    ("backup", "admin::backup"),
    ("backup", "admin::tier"),
    ("broker::node", "broker::starting"),
    ("broker::node", "broker::stopping"),
    ("cli", "entry"),
    ("cli::logging", "entry::log_output"),
    ("cluster::formation", "cluster::wait_logger"),
    ("cluster::membership", "cluster::admission"),
    ("controller::bucket", "controller::backup"),
    ("doctor", "admin::doctor"),
    ("group::burial", "group::offsets::tombstones"),
    ("group::consumer::group", "group::consumer::rebalance"),
    ("group::expirer", "group::offsets::expirer"),
    ("group::features", "group::error"),
    ("group::log", "group::offsets::log"),
    ("group::rewrite", "replica::compaction"),
    ("group::share::upkeep", "group::share::loads"),
    ("group::shell", "group::leadership"),
    ("group::shell", "group::removal"),
    ("group::shell", "group::runtime"),
    ("group::shell", "metadata::internal_topic"),
    ("kafka::authorize::rights", "telemetry::refusals::report"),
    ("kafka::handlers::broker_loggers", "kafka::handlers::configs::broker_loggers"),
    ("kafka::handlers::init_producer_id", "transaction::producer_ids"),
    ("kafka::handlers::quorum", "kafka::handlers::cluster::quorum"),
    ("kafka::handlers::topics", "kafka::handlers::intents"),
    ("kafka::handshake", "telemetry::refusals::report"),
    ("kafka::login::session", "telemetry::refusals::report"),
    ("kafka::rights", "telemetry::refusals::report"),
    ("log::append", "log::partition::append"),
    ("log::close", "log::partition::close"),
    ("log::compaction", "log::partition::compaction"),
    ("log::damage", "log::partition::known_damage"),
    ("log::folder", "log::disk::folder"),
    ("log::folder_set", "log::disk::folder_set"),
    ("log::journal", "log::disk::journal"),
    ("log::known_damage", "log::partition::known_damage"),
    ("log::partition_log", "log::disk::folder::context"),
    ("log::partition_log", "log::partition::close"),
    ("log::partition_log", "log::partition::log"),
    ("log::partition_log", "log::partition::producer_snapshot"),
    ("log::patch", "log::partition::patch"),
    ("log::producer_snapshot", "log::partition::producer_snapshot"),
    ("log::recovery", "log::partition::producer_snapshot"),
    ("log::recovery", "log::partition::recovery"),
    ("log::remover", "log::disk::folder::remover"),
    ("log::transactions", "log::partition::transactions"),
    ("metadata::raft::log_store", "metadata::raft::log_writer"),
    ("program", "entry"),
    ("registry_api", "registry::rest"),
    ("replica::batcher", "client::batcher"),
    ("replica::damage", "replica::partition::check"),
    ("replica::damage", "replica::partition::repair"),
    ("replica::fetcher", "replica::fetch::fetcher"),
    ("replica::follower", "replica::partition::follow"),
    ("replica::hosted", "replica::local_partitions"),
    ("replica::hosted", "replica::registry"),
    ("replica::hosted", "replica::reconcile::opening"),
    ("replica::opening", "replica::reconcile::opening"),
    ("replica::partition::tier_copy", "replica::partition::tier"),
    ("replica::role", "replica::partition::flush"),
    ("replica::role", "replica::partition::roles"),
    ("replica::tiering", "replica::tier"),
    ("share::schedule", "schedule"),
    ("tier::bucket", "tier::bucket::handle"),
    ("tier::fetches", "tier::read::fetches"),
    ("tier::probe", "tier::bucket::probe"),
    ("traffic", "admin::traffic"),
    ("transaction::batcher", "client::batcher"),
    ("transaction::table", "transaction::loading"),
];

/// Modules that have left a module which still exists. A directive for the whole of that module still covers them.
const SPLIT_OFF: &[(&str, &str)] = &[
    ("kafka", "telemetry::refusals::report"),
    ("replica", "client::batcher"),
    ("share", "schedule"),
    ("share", "transfer"),
];

/// Adds to a filter, for each directive about a former name, the same directives for the present names. They come
/// first, so a directive of the filter itself about a present name still wins.
pub fn with_present_names(filter: &str) -> String {
    let mut directives: Vec<String> = filter.split(',').flat_map(present_directives).collect();
    directives.push(filter.to_string());
    directives.join(",")
}

/// Returns the directive for each present name of its module; none if the module has not moved. The name of a logger is
/// a directive, too.
pub(crate) fn present_directives(directive: &str) -> impl Iterator<Item = String> {
    let directive = directive.trim();
    // A directive is `module`, `module=level`, or `module[span]=level`.
    let (module, rest) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
    let split_off = SPLIT_OFF.iter().filter(move |(whole, _)| module.strip_prefix("highwater::") == Some(whole));
    MOVED.iter().chain(split_off).filter_map(move |(former, present)| {
        let below = module.strip_prefix("highwater::")?.strip_prefix(former)?;
        (below.is_empty() || below.starts_with("::")).then(|| format!("highwater::{present}{below}{rest}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_name_also_turns_on_the_present_module() {
        let filter = with_present_names("info,highwater::log::remover=debug");
        assert_eq!(filter, "highwater::log::disk::folder::remover=debug,info,highwater::log::remover=debug");
    }

    #[test]
    fn code_that_is_in_several_modules_now_is_turned_on_in_all() {
        let filter = with_present_names("highwater::replica::role[append]=trace");
        let present = ["highwater::replica::partition::flush", "highwater::replica::partition::roles"];
        assert!(present.iter().all(|module| filter.contains(&format!("{module}[append]=trace,"))), "{filter}");
    }

    #[test]
    fn modules_below_a_moved_one_move_with_it() {
        let filter = with_present_names("highwater::group::log::tests");
        assert_eq!(filter, "highwater::group::offsets::log::tests,highwater::group::log::tests");
    }

    #[test]
    fn a_whole_module_covers_the_parts_that_have_left_it() {
        assert_eq!(
            with_present_names("highwater::replica=off"),
            "highwater::client::batcher=off,highwater::replica=off"
        );
        assert_eq!(with_present_names("highwater::replica::upkeep=off"), "highwater::replica::upkeep=off");
    }

    #[test]
    fn other_directives_stay_as_they_are() {
        for filter in ["", "info", "info,sled=warn,highwater::quota=debug", "highwater::group::shells=debug"] {
            assert_eq!(with_present_names(filter), filter);
        }
    }

    #[test]
    fn an_explicit_level_of_the_present_module_wins() {
        let given = "highwater::group::runtime=warn,highwater::group::shell=debug";
        let filter = tracing_subscriber::EnvFilter::new(with_present_names(given)).to_string().to_lowercase();
        assert!(filter.contains("highwater::group::runtime=warn"), "{filter}");
        assert!(!filter.contains("highwater::group::runtime=debug"), "{filter}");
    }
}

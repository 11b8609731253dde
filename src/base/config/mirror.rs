//! The configs of links to other clusters.

use super::declare::*;

configs! {
    BROKER_CONFIGS: Broker;
    /// Directory with the credentials of links, one client settings file for each source. Empty means
    /// mirror-credentials in the data directory.
    CREDENTIALS_DIR: String = define("mirror.credentials.dir", "", TEXT);
    /// Connections over which this broker fetches from each broker of a link's source.
    FETCHERS: u64 = define("mirror.num.replica.fetchers", "4", int(1, 64));
    /// Bytes a second that this broker fetches, in all, from the sources of links.
    THROTTLED_RATE: i64 = define("mirror.replication.throttled.rate", UNLIMITED, at_least(1)).dynamic();
}

//! The arguments of `highwater mirror`.

use clap::{Args, Subcommand};
use highwater_proto::admin::MirrorSettings;
use highwater_text::times;

/// Copy topics from Kafka or another Highwater cluster with their offsets, and take them over.
///
/// Send these commands to the cluster that gets the copies. A link reads its source as an ordinary client does.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater mirror check old --source kafka:9092 --topics '.*' --groups '.*'     what will not carry over
  highwater mirror create old --source kafka:9092 --topics '.*' --groups '.*'
  highwater mirror status                lag in records and seconds, and the time left
  highwater mirror verify old            compare records, group offsets, configs and ACLs
  highwater mirror promote old           take over, once producers and groups have stopped
  highwater mirror failover old          take over now, because the source is lost")]
pub struct Mirror {
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check a source before you copy it: list missing permissions and all that would not be copied; changes nothing
    Check(NewLink),
    /// Create a link, which copies topics from another cluster, its source; the source is checked first
    Create {
        #[command(flatten)]
        link: NewLink,
        /// Replace all settings of an existing link; its topics stay
        #[arg(long)]
        replace: bool,
    },
    /// Show the state and the lag of the copied topics, and which groups can move to this cluster
    Status {
        /// The name of the link [default: all]
        name: Option<String>,
        /// Show only these topics, with their partitions
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
        /// List every partition
        #[arg(long)]
        partitions: bool,
    },
    /// Compare records, group offsets, configs and ACLs with the source; exit code 1 unless all are equal
    Verify(Verify),
    /// Stop copying until `mirror resume`
    Pause(Target),
    /// Go on copying topics that are paused or were stopped by a problem; also cancels an unfinished promotion
    Resume(Target),
    /// Take the topics over: wait until this cluster has all records of the source, and then make them writable
    Promote(Promote),
    /// Make the topics writable at once, without waiting for the source; they lack records that were not copied yet
    Failover {
        #[command(flatten)]
        target: Target,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Make a former source the mirror of the cluster that took over; run this against the former source. Also lets
    /// a mirror go on whose source was truncated
    Reverse {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        settings: Settings,
        /// Delete the newest records of this cluster, which the other cluster never got
        #[arg(long, alias = "truncate")]
        cut_tail: bool,
        /// Delete the oldest records of this cluster, which the other cluster has deleted already
        #[arg(long)]
        cut_head: bool,
    },
    /// Delete a link, or take topics out of it; promoted topics stay
    Delete {
        #[command(flatten)]
        target: Target,
        /// Delete the topics that are not promoted, instead of refusing
        #[arg(long)]
        delete_copies: bool,
        /// With --delete-copies, delete the topics even if the source lacks their records, or cannot be asked
        #[arg(long, requires = "delete_copies")]
        accept_loss: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewLink {
    /// A name for the link
    pub name: String,
    #[command(flatten)]
    pub settings: Settings,
}

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// The source's bootstrap servers
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    source: Vec<String>,
    /// Copy the topics whose whole names match this regular expression, also future ones; may be repeated
    #[arg(long = "topics", value_name = "PATTERN")]
    topic_patterns: Vec<String>,
    /// Leave out the topics that match this regular expression
    #[arg(long, value_name = "PATTERN")]
    exclude_topics: Option<String>,
    /// Copy the offsets of the groups that match this regular expression; may be repeated [default: none]
    #[arg(long, value_name = "PATTERN")]
    groups: Vec<String>,
    /// A file in each node's mirror.credentials.dir, with a client's settings for TLS and SASL
    #[arg(long, value_name = "NAME")]
    credentials: Option<String>,
    /// Copy no ACLs
    #[arg(long)]
    no_acls: bool,
    /// Replicas of each new topic [default: this cluster's default.replication.factor]
    #[arg(long, value_name = "N")]
    replication_factor: Option<i32>,
    /// Also copy the source's schema registry with its ids: from its URL, or from its topic, such as _schemas. This
    /// cluster's registry is read-only until all topics are promoted
    #[arg(long, value_name = "URL|TOPIC")]
    schemas: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The name of the link
    pub name: String,
    /// Only these topics [default: all]
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    pub target: Target,
    /// Wait up to this long for a running link to copy what the source had when the command began; at most 5m
    #[arg(long = "wait", value_name = "DURATION", default_value = "20s", value_parser = wait_ms)]
    pub wait_ms: u32,
}

#[derive(Debug, Args)]
pub(crate) struct Promote {
    #[command(flatten)]
    pub target: Target,
    /// Stop the source's producers by an ACL there that denies writes to the topics
    #[arg(long)]
    pub deny_writes: bool,
    /// Do not wait for groups that still have members at the source; they may read records twice
    #[arg(long)]
    pub allow_active_groups: bool,
    /// Give up after this time, and go on mirroring; at most 1h
    #[arg(long = "timeout", value_name = "DURATION", default_value = "30s", value_parser = timeout_ms)]
    pub timeout_ms: i64,
}

fn wait_ms(text: &str) -> Result<u32, String> {
    let ms = u32::try_from(times::duration_ms(text)?).ok();
    ms.filter(|ms| *ms <= 300_000).ok_or_else(|| "the longest wait is 5m".into())
}

fn timeout_ms(text: &str) -> Result<i64, String> {
    Some(times::duration_ms(text)?).filter(|ms| *ms <= 3_600_000).ok_or_else(|| "the longest timeout is 1h".into())
}

impl Settings {
    pub(crate) fn message(&self) -> MirrorSettings {
        MirrorSettings {
            source: self.source.clone(),
            topics: self.topic_patterns.clone(),
            exclude_topics: self.exclude_topics.clone(),
            groups: self.groups.clone(),
            credentials: self.credentials.clone(),
            skip_acls: self.no_acls,
            replication_factor: self.replication_factor,
            schemas: self.schemas.clone(),
        }
    }
}

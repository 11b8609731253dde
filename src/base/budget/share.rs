//! The uses of memory, and the part of the budget that each may take.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareKind {
    /// Memory that clients cannot take. Its percentage is of the whole budget.
    Reserve,
    /// State that must be kept. Its percentage is of the whole budget, and all tables have a common limit too.
    Table,
    /// Work under way. Its percentage is of the part that reserves and tables leave.
    Buffer,
    /// Like a buffer, but it gives way first.
    Cache,
}

macro_rules! shares {
    ($($share:ident: $kind:ident, $percent:literal, $mib_max:expr, $name:literal, $content:literal;)*) => {
        /// One use of the node's memory.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Share {
            $(#[doc = $content] $share,)*
        }

        impl Share {
            pub const ALL: [Share; [$($name),*].len()] = [$(Share::$share),*];

            /// Returns the name in metrics and in the admin API.
            pub fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }

            /// Returns words that can follow "memory for".
            pub fn content(self) -> &'static str {
                [$($content),*][self as usize]
            }

            pub fn kind(self) -> ShareKind {
                [$(ShareKind::$kind),*][self as usize]
            }

            pub(crate) fn percent(self) -> usize {
                [$($percent),*][self as usize]
            }

            /// Returns the size beyond which the share gains nothing. The page cache makes better use of the rest.
            pub(crate) fn bytes_max(self) -> usize {
                [$($mib_max),*][self as usize] << 20
            }
        }
    };
}

const ANY: usize = usize::MAX >> 20;

// The columns are the kind, the percentage, the largest size in MiB, the name and the content.
shares! {
    Replication: Reserve, 10, 1024, "replication", "replication";
    Raft: Reserve, 6, 256, "raft", "the metadata log and its snapshots";
    Admin: Reserve, 5, 512, "admin", "the admin port";

    Connections: Table, 30, ANY, "connections", "connections of clients";
    Metadata: Table, 20, ANY, "metadata", "topics, configs, ACLs and schemas";
    Logs: Table, 24, ANY, "logs", "replicas, their segments and indexes";
    Producers: Table, 12, ANY, "producers", "idempotent producers";
    Groups: Table, 24, ANY, "groups", "groups and their members";
    Offsets: Table, 16, ANY, "offsets", "committed offsets";
    Transactions: Table, 8, ANY, "transactions", "transactional ids";
    Queues: Table, 10, ANY, "queues", "the state of share groups and schedules";

    Requests: Buffer, 14, 512, "requests", "records that producers send";
    Handlers: Buffer, 14, 1024, "handlers", "other requests of clients";
    Responses: Buffer, 14, 512, "responses", "records on their way to consumers";
    Decoding: Buffer, 10, 1024, "decoding", "decompressed records";
    Compaction: Buffer, 7, 256, "compaction", "compaction";
    TierUploads: Buffer, 7, 512, "tier-uploads", "uploads to the bucket";
    Mirroring: Buffer, 4, 256, "mirroring", "links to other clusters";

    LogCache: Cache, 9, 512, "log-cache", "the newest records of logs";
    TierCache: Cache, 10, 128, "tier-cache", "reads from the bucket";
    QueueCache: Cache, 4, 280, "queue-cache", "records that share groups and schedules read ahead";
    SchemaCache: Cache, 3, 64, "schema-cache", "parsed schemas";
    FetchSessions: Cache, 3, 512, "fetch-sessions", "fetch sessions";
    ClientMetrics: Cache, 1, 64, "client-metrics", "metrics that clients push";
}

//! Broker configs of Kafka that have no effect in Highwater. They tune parts that it lacks, or that tune themselves.
//!
//! A file made for Kafka may contain them. If a value differs from Kafka's default, the node says so once at its start.

use super::declare::*;
use super::definition::{Definition, Kind};

/// Configs that have no effect, or are refused, for the same reason.
pub(super) struct Family {
    pub doc: &'static str,
    /// Name, Kafka's default, kind.
    pub configs: &'static [(&'static str, &'static str, Kind)],
}

impl Family {
    pub(crate) fn definitions(&self) -> impl Iterator<Item = Definition> {
        self.configs.iter().map(|&(name, default, kind)| define(name, default, kind).text(self.doc))
    }
}

pub(super) const FIXED_LOG_RULES: &str = "No effect: Highwater's logs have fixed rules for this.";

pub(super) const FAMILIES: &[Family] = &[
    Family {
        doc: FIXED_LOG_RULES,
        configs: &[
            ("log.dir.failure.timeout.ms", "30000", LONG),
            ("log.initial.task.delay.ms", "30000", LONG),
            ("producer.id.expiration.check.interval.ms", "600000", INT),
        ],
    },
    Family {
        doc: "No effect: compaction needs no settings for its buffers.",
        configs: &[
            ("log.cleaner.io.buffer.load.factor", "0.9", DECIMAL),
            ("log.cleaner.io.buffer.size", "524288", INT),
        ],
    },
    Family {
        doc: "No effect: Highwater writes its checkpoints, and looks for logs to sync, at times of its own.",
        configs: &[
            ("log.flush.offset.checkpoint.interval.ms", "60000", INT),
            ("log.flush.scheduler.interval.ms", "9223372036854775807", LONG),
            ("log.flush.start.offset.checkpoint.interval.ms", "60000", INT),
            ("replica.high.watermark.checkpoint.interval.ms", "5000", LONG),
        ],
    },
    Family {
        doc: "No effect: Highwater does not compress committed offsets.",
        configs: &[("offsets.topic.compression.codec", "0", INT)],
    },
    Family {
        doc: "No effect: Highwater's tiered storage has no plugins, and the highwater.tier configs tune it.",
        configs: &[
            ("follower.fetch.last.tiered.offset.enable", "false", BOOLEAN),
            ("remote.log.index.file.cache.total.size.bytes", "1073741824", LONG),
            ("remote.log.index.file.cache.ttl.ms", "900000", LONG),
            ("remote.log.manager.copier.thread.pool.size", "10", INT),
            ("remote.log.manager.copy.quota.window.num", "11", INT),
            ("remote.log.manager.copy.quota.window.size.seconds", "1", INT),
            ("remote.log.manager.expiration.thread.pool.size", "10", INT),
            ("remote.log.manager.fetch.quota.window.num", "11", INT),
            ("remote.log.manager.fetch.quota.window.size.seconds", "1", INT),
            ("remote.log.manager.follower.thread.pool.size", "2", INT),
            ("remote.log.manager.task.retry.backoff.max.ms", "30000", LONG),
            ("remote.log.manager.task.retry.backoff.ms", "500", LONG),
            ("remote.log.manager.task.retry.jitter", "0.2", DECIMAL),
            ("remote.log.manager.thread.pool.size", "2", INT),
            ("remote.log.metadata.custom.metadata.max.bytes", "128", INT),
            (
                "remote.log.metadata.manager.class.name",
                "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
                TEXT,
            ),
            ("remote.log.metadata.manager.class.path", "", TEXT),
            ("remote.log.metadata.manager.impl.prefix", "rlmm.config.", TEXT),
            ("remote.log.metadata.manager.listener.name", "", TEXT),
            ("remote.log.reader.max.pending.tasks", "100", INT),
            ("remote.log.reader.threads", "10", INT),
            ("remote.log.storage.manager.class.name", "", TEXT),
            ("remote.log.storage.manager.class.path", "", TEXT),
            ("remote.log.storage.manager.impl.prefix", "rsm.config.", TEXT),
        ],
    },
    Family {
        doc: "No effect: Highwater's connections have fixed rules for this.",
        configs: &[
            ("fetch.max.bytes", "57671680", INT),
            ("max.request.partition.size.limit", "2000", INT),
            ("queued.max.request.bytes", "-1", LONG),
            ("queued.max.requests", "500", INT),
            ("replica.fetch.backoff.ms", "1000", INT),
            ("replica.fetch.min.bytes", "1", INT),
            ("replica.socket.receive.buffer.bytes", "65536", INT),
            ("replica.socket.timeout.ms", "30000", INT),
            ("request.timeout.ms", "30000", INT),
            ("socket.connection.setup.timeout.max.ms", "30000", LONG),
            ("socket.connection.setup.timeout.ms", "10000", LONG),
            ("socket.listen.backlog.size", "50", INT),
            ("socket.send.buffer.bytes", "102400", INT),
        ],
    },
    Family {
        doc: "No effect: Highwater fits its threads to the machine.",
        configs: &[
            ("background.threads", "10", INT),
            ("group.coordinator.background.threads", "2", INT),
            ("group.coordinator.threads", "4", INT),
            ("num.io.threads", "8", INT),
            ("num.network.threads", "3", INT),
            ("num.recovery.threads.per.data.dir", "2", INT),
            ("num.replica.alter.log.dirs.threads", "", INT),
            ("num.replica.fetchers", "1", INT),
        ],
    },
    Family {
        doc: "No effect: Highwater forgets a parked request as soon as it is answered.",
        configs: &[
            ("delete.records.purgatory.purge.interval.requests", "1", INT),
            ("fetch.purgatory.purge.interval.requests", "1000", INT),
            ("producer.purgatory.purge.interval.requests", "1000", INT),
        ],
    },
    Family {
        doc: "No effect: Highwater measures rates over one second.",
        configs: &[
            ("alter.log.dirs.replication.quota.window.num", "11", INT),
            ("alter.log.dirs.replication.quota.window.size.seconds", "1", INT),
            ("replication.quota.window.num", "11", INT),
            ("replication.quota.window.size.seconds", "1", INT),
        ],
    },
    Family {
        doc: "No effect: Highwater serves its metrics to Prometheus, on the admin port.",
        configs: &[
            ("kafka.metrics.polling.interval.secs", "10", INT),
            ("kafka.metrics.reporters", "", LIST),
            ("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter", LIST),
            ("metrics.num.samples", "2", INT),
            ("metrics.recording.level", "INFO", TEXT),
            ("metrics.sample.window.ms", "30000", LONG),
        ],
    },
    Family {
        doc: "No effect: Highwater's own Raft group keeps the metadata and elects leaders, by rules of its own.",
        configs: &[
            ("controlled.shutdown.enable", "true", BOOLEAN),
            ("controller.performance.always.log.threshold.ms", "2000", LONG),
            ("controller.performance.sample.period.ms", "60000", LONG),
            ("controller.quorum.append.linger.ms", "25", INT),
            ("controller.quorum.election.backoff.max.ms", "1000", INT),
            ("controller.quorum.election.timeout.ms", "1000", INT),
            ("controller.quorum.fetch.max.bytes", "1048576", INT),
            ("controller.quorum.fetch.snapshot.max.bytes", "1048576", INT),
            ("controller.quorum.fetch.timeout.ms", "2000", INT),
            ("controller.quorum.request.timeout.ms", "2000", INT),
            ("controller.quorum.retry.backoff.ms", "20", INT),
            ("controller.socket.timeout.ms", "30000", INT),
            ("initial.broker.registration.timeout.ms", "60000", INT),
            ("leader.imbalance.check.interval.seconds", "300", LONG),
            ("metadata.log.max.record.bytes.between.snapshots", "20971520", LONG),
            ("metadata.log.max.snapshot.interval.ms", "3600000", LONG),
            ("metadata.log.segment.bytes", "1073741824", INT),
            ("metadata.log.segment.ms", "604800000", LONG),
            ("metadata.max.idle.interval.ms", "500", INT),
            ("metadata.max.retention.bytes", "104857600", LONG),
            ("metadata.max.retention.ms", "604800000", LONG),
            ("server.max.startup.time.ms", "9223372036854775807", LONG),
            ("unclean.leader.election.interval.ms", "300000", LONG),
            ("unstable.api.versions.enable", "false", BOOLEAN),
            ("unstable.feature.versions.enable", "false", BOOLEAN),
        ],
    },
    Family {
        doc: "No effect: Highwater's group coordinator has fixed rules for this.",
        configs: &[
            ("group.consumer.assignors", "uniform,range", LIST),
            ("group.consumer.regex.refresh.interval.ms", "600000", INT),
            ("group.coordinator.append.linger.ms", "-1", INT),
            ("group.coordinator.cached.buffer.max.bytes", "1048588", INT),
            ("group.coordinator.rebalance.protocols", "classic,consumer,streams", LIST),
            ("offsets.load.buffer.size", "5242880", INT),
        ],
    },
    Family {
        doc: "No effect: share groups have one assignor, and keep their state in the offsets topic.",
        configs: &[
            ("group.share.assignors", "simple", LIST),
            ("group.share.initialize.retry.interval.ms", "30000", INT),
            ("group.share.persister.class.name", "org.apache.kafka.server.share.persister.DefaultStatePersister", TEXT),
            ("share.coordinator.append.linger.ms", "-1", INT),
            ("share.coordinator.cached.buffer.max.bytes", "1048588", INT),
            ("share.coordinator.cold.partition.snapshot.interval.ms", "300000", INT),
            ("share.coordinator.load.buffer.size", "5242880", INT),
            ("share.coordinator.snapshot.update.records.per.snapshot", "500", INT),
            ("share.coordinator.state.topic.compression.codec", "0", INT),
            ("share.coordinator.state.topic.min.isr", "2", INT),
            ("share.coordinator.state.topic.num.partitions", "50", INT),
            ("share.coordinator.state.topic.prune.interval.ms", "300000", INT),
            ("share.coordinator.state.topic.replication.factor", "3", INT),
            ("share.coordinator.state.topic.segment.bytes", "104857600", INT),
            ("share.coordinator.threads", "1", INT),
            ("share.coordinator.write.timeout.ms", "5000", INT),
            ("share.fetch.purgatory.purge.interval.requests", "1000", INT),
        ],
    },
    Family {
        doc: "No effect: a leader always verifies transactional batches, and waits for the coordinator without backoff.",
        configs: &[
            ("add.partitions.to.txn.retry.backoff.max.ms", "100", INT),
            ("add.partitions.to.txn.retry.backoff.ms", "20", INT),
            ("transaction.partition.verification.enable", "true", BOOLEAN),
        ],
    },
    Family {
        doc: "No effect: a transaction coordinator reads its log in pieces of 1 MiB.",
        configs: &[("transaction.state.log.load.buffer.size", "5242880", INT)],
    },
    Family {
        doc: "No effect: Highwater has no Kerberos, and refuses the mechanism GSSAPI.",
        configs: &[
            ("sasl.kerberos.kinit.cmd", "/usr/bin/kinit", TEXT),
            ("sasl.kerberos.min.time.before.relogin", "60000", LONG),
            ("sasl.kerberos.principal.to.local.rules", "DEFAULT", LIST),
            ("sasl.kerberos.service.name", "", TEXT),
            ("sasl.kerberos.ticket.renew.jitter", "0.05", DECIMAL),
            ("sasl.kerberos.ticket.renew.window.factor", "0.8", DECIMAL),
        ],
    },
    Family {
        doc: "No effect: nodes do not log in to each other. They show certificates.",
        configs: &[
            ("sasl.login.connect.timeout.ms", "", INT),
            ("sasl.login.read.timeout.ms", "", INT),
            ("sasl.login.refresh.buffer.seconds", "300", INT),
            ("sasl.login.refresh.min.period.seconds", "60", INT),
            ("sasl.login.refresh.window.factor", "0.8", DECIMAL),
            ("sasl.login.refresh.window.jitter", "0.05", DECIMAL),
            ("sasl.login.retry.backoff.max.ms", "10000", LONG),
            ("sasl.login.retry.backoff.ms", "100", LONG),
            ("sasl.mechanism.controller.protocol", "GSSAPI", TEXT),
            ("sasl.mechanism.inter.broker.protocol", "GSSAPI", TEXT),
        ],
    },
    Family {
        doc: "No effect: Highwater's TLS is not Java's. It tells stores by their content, always checks host names, and \
              follows ssl.enabled.protocols.",
        configs: &[
            ("ssl.keystore.type", "JKS", TEXT),
            ("ssl.truststore.type", "JKS", TEXT),
            ("ssl.endpoint.identification.algorithm", "https", TEXT),
            ("ssl.keymanager.algorithm", "SunX509", TEXT),
            ("ssl.protocol", "TLSv1.3", TEXT),
            ("ssl.secure.random.implementation", "", TEXT),
            ("ssl.trustmanager.algorithm", "PKIX", TEXT),
        ],
    },
    Family {
        doc: "No effect: Highwater does not take part in external two-phase commits (KIP-939).",
        configs: &[("transaction.two.phase.commit.enable", "false", BOOLEAN)],
    },
];

//! Broker configs of Kafka that must keep their default in Highwater.
//!
//! Other values name an address, a safeguard or a plugin. A node that accepted them without applying them would be
//! dangerous. The message says where Highwater has such a setting.

use super::declare::*;
use super::without_effect::Family;

pub(super) const FAMILIES: &[Family] = &[
    Family {
        doc: "The node's number: set node_id in the node's configuration.",
        configs: &[("broker.id", "-1", INT), ("node.id", "", INT)],
    },
    Family { doc: "The node's rack: set rack in the node's configuration.", configs: &[("broker.rack", "", TEXT)] },
    Family {
        doc: "The node's folders: set data_dir in the node's configuration, and log_dirs for several disks.",
        configs: &[("log.dir", "/tmp/kafka-logs", LIST), ("log.dirs", "", LIST), ("metadata.log.dir", "", TEXT)],
    },
    Family {
        doc: "Folders that take no new partitions. `highwater broker drain` keeps partitions off a whole node.",
        configs: &[("cordoned.log.dirs", "", LIST)],
    },
    Family {
        doc: "The addresses of a node: set bind and advertised under [listeners.NAME], [replica_listener] and \
              [cluster_listener] in its configuration. Each Kafka listener also has a protocol there.",
        configs: &[
            ("advertised.listeners", "", LIST),
            ("controller.listener.names", "", LIST),
            ("early.start.listeners", "", LIST),
            ("inter.broker.listener.name", "", TEXT),
            (
                "listener.security.protocol.map",
                "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
                TEXT,
            ),
            ("listeners", "PLAINTEXT://:9092", LIST),
        ],
    },
    Family {
        doc: "The node's stores: set tls.certificate, tls.key and tls.ca in the node's configuration.",
        configs: &[
            ("ssl.key.password", "", SECRET),
            ("ssl.keystore.certificate.chain", "", SECRET),
            ("ssl.keystore.key", "", SECRET),
            ("ssl.keystore.location", "", TEXT),
            ("ssl.keystore.password", "", SECRET),
            ("ssl.truststore.certificates", "", SECRET),
            ("ssl.truststore.location", "", TEXT),
            ("ssl.truststore.password", "", SECRET),
        ],
    },
    Family {
        doc: "Nodes use mutual TLS and check host names: set tls.between_nodes in the node's configuration.",
        configs: &[("security.inter.broker.protocol", "PLAINTEXT", TEXT)],
    },
    Family {
        doc: "A setting of Java's TLS. Remove it, and choose with ssl.enabled.protocols and ssl.cipher.suites.",
        configs: &[
            ("security.providers", "", TEXT),
            ("ssl.allow.dn.changes", "false", BOOLEAN),
            ("ssl.allow.san.changes", "false", BOOLEAN),
            ("ssl.engine.factory.class", "", TEXT),
            ("ssl.provider", "", TEXT),
        ],
    },
    Family {
        doc: "The node's part in the cluster: set roles in the node's configuration.",
        configs: &[("process.roles", "", LIST)],
    },
    Family {
        doc: "The voters on metadata: set controllers in the node's configuration, and change them with `highwater quorum`.",
        configs: &[
            ("controller.quorum.auto.join.enable", "false", BOOLEAN),
            ("controller.quorum.bootstrap.servers", "", LIST),
            ("controller.quorum.voters", "", LIST),
        ],
    },
    Family {
        doc: "Highwater loads no classes, so policies, quotas and secrets of a plugin would not be applied. Remove it.",
        configs: &[
            ("alter.config.policy.class.name", "", TEXT),
            ("client.quota.callback.class", "", TEXT),
            ("config.providers", "", LIST),
            ("create.topic.policy.class.name", "", TEXT),
        ],
    },
    Family {
        doc: "Users: set plain_users under [listeners.NAME], or create them with `highwater user create`.",
        configs: &[("sasl.jaas.config", "", SECRET)],
    },
    Family {
        doc: "Highwater loads no classes. It checks passwords and bearer tokens itself; see sasl.enabled.mechanisms.",
        configs: &[
            (
                "sasl.oauthbearer.jwt.validator.class",
                "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
                TEXT,
            ),
            ("sasl.oauthbearer.scope.claim.name", "scope", TEXT),
            ("sasl.server.callback.handler.class", "", TEXT),
        ],
    },
    Family {
        doc: "Nodes do not log in to each other. They show certificates: set tls.between_nodes.",
        configs: &[
            ("sasl.client.callback.handler.class", "", TEXT),
            ("sasl.login.callback.handler.class", "", TEXT),
            ("sasl.login.class", "", TEXT),
            ("sasl.oauthbearer.assertion.algorithm", "RS256", TEXT),
            ("sasl.oauthbearer.assertion.claim.aud", "", TEXT),
            ("sasl.oauthbearer.assertion.claim.exp.seconds", "300", INT),
            ("sasl.oauthbearer.assertion.claim.iss", "", TEXT),
            ("sasl.oauthbearer.assertion.claim.jti.include", "false", BOOLEAN),
            ("sasl.oauthbearer.assertion.claim.nbf.seconds", "60", INT),
            ("sasl.oauthbearer.assertion.claim.sub", "", TEXT),
            ("sasl.oauthbearer.assertion.file", "", TEXT),
            ("sasl.oauthbearer.assertion.private.key.file", "", TEXT),
            ("sasl.oauthbearer.assertion.private.key.passphrase", "", SECRET),
            ("sasl.oauthbearer.assertion.template.file", "", TEXT),
            ("sasl.oauthbearer.client.credentials.client.id", "", TEXT),
            ("sasl.oauthbearer.client.credentials.client.secret", "", SECRET),
            (
                "sasl.oauthbearer.jwt.retriever.class",
                "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
                TEXT,
            ),
            ("sasl.oauthbearer.scope", "", TEXT),
            ("sasl.oauthbearer.token.endpoint.url", "", TEXT),
        ],
    },
    Family {
        doc: "Highwater loads no classes. Use ssl.principal.mapping.rules or sasl.oauthbearer.sub.claim.name.",
        configs: &[(
            "principal.builder.class",
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            TEXT,
        )],
    },
];

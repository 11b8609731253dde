import static org.apache.kafka.common.config.ConfigResource.Type.*;

import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.utils.Utils;

/**
 * Makes mistakes with each call of the admin client, and prints a line "case | code | message" for each.
 *
 * <p>AdminErrors BOOTSTRAP CLIENT_PROPERTIES. The cluster is new, and has ACLs and one node with the id 1. The file
 * logs in a super user with PLAIN. The user "guest" has the password "guest" and no permissions.
 * SCRAM-SHA-256 is offered too.
 */
public final class AdminErrors {
    private static final TopicPartition ORDERS = new TopicPartition("orders", 0);
    private static final TopicPartition BEYOND = new TopicPartition("orders", 9);
    private static final TopicPartition MISSING = new TopicPartition("missing", 0);
    private static final Uuid NO_SUCH_ID = new Uuid(7, 7);
    private static final ScramMechanism SHA = ScramMechanism.SCRAM_SHA_256;
    private static Admin admin;

    public static void main(String[] arguments) throws Exception {
        Properties settings = Utils.loadProps(arguments[1]);
        settings.put("bootstrap.servers", arguments[0]);
        admin = Admin.create(settings);
        create("orders", 2, 1).get();
        create("a.b", 1, 1).get();
        admin.alterConsumerGroupOffsets("shop", Map.of(ORDERS, new OffsetAndMetadata(0))).all().get();
        topics();
        partitions();
        configs();
        groups();
        access();
        cluster();
        admin.close();
        settings.put("sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required username=guest password=guest;");
        admin = Admin.create(settings);
        denials();
        admin.close();
        settings.put("sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required username=guest password=wrong;");
        admin = Admin.create(settings);
        show("wrong password", admin.listTopics().names());
        admin.close();
        settings.put("sasl.mechanism", SHA.mechanismName());
        settings.put("sasl.jaas.config",
                "org.apache.kafka.common.security.scram.ScramLoginModule required username=guest password=wrong;");
        admin = Admin.create(settings);
        show("wrong SCRAM password", admin.listTopics().names());
        admin.close();
    }

    private static void topics() {
        show("create existing", create("orders", 1, 1));
        show("create existing with a bad config", createWith("orders", "retention.ms", "x"));
        for (String name : List.of(".", "..", "a b", "a_b", "__cluster_metadata")) {
            show("create " + name, create(name, 1, 1));
        }
        show("create long", create("x".repeat(250), 1, 1));
        show("create without partitions", create("new", 0, 1));
        show("create without replicas", create("new", 1, 0));
        show("create with too many replicas", create("new", 1, 3));
        for (List<Integer> replicas : List.of(List.of(9), List.of(1, 1), List.<Integer>of())) {
            show("create on " + replicas, create(new NewTopic("new", Map.of(0, replicas))));
            show("grow on " + replicas, grow("orders", NewPartitions.increaseTo(3, List.of(replicas))));
        }
        show("create with a gap", create(new NewTopic("new", Map.of(1, List.of(1)))));
        show("create with an unknown config", createWith("new", "no.such", "1"));
        show("create with a bad config", createWith("new", "retention.ms", "x"));
        show("create with a null config", createWith("new", "retention.ms", null));
        show("delete missing", admin.deleteTopics(List.of("missing")).all());
        show("delete missing id", admin.deleteTopics(TopicCollection.ofTopicIds(List.of(NO_SUCH_ID))).all());
        show("describe missing", admin.describeTopics(List.of("missing")).allTopicNames());
        show("describe a b", admin.describeTopics(List.of("a b")).allTopicNames());
        show("describe missing id", admin.describeTopics(TopicCollection.ofTopicIds(List.of(NO_SUCH_ID))).allTopicIds());
        show("grow missing", grow("missing", NewPartitions.increaseTo(3)));
        show("grow to the same", grow("orders", NewPartitions.increaseTo(2)));
        show("grow to fewer", grow("orders", NewPartitions.increaseTo(1)));
        show("grow with too few lists", grow("orders", NewPartitions.increaseTo(4, List.of(List.of(1)))));
    }

    private static void partitions() {
        for (TopicPartition partition : List.of(ORDERS, BEYOND, MISSING)) {
            show("elect " + partition, admin.electLeaders(ElectionType.PREFERRED, Set.of(partition)).all());
            show("cancel " + partition, admin.alterPartitionReassignments(Map.of(partition, Optional.empty())).all());
            show("reassign " + partition, reassign(partition, 9));
        }
        show("elect uncleanly", admin.electLeaders(ElectionType.UNCLEAN, Set.of(ORDERS)).all());
        show("reassign to one broker twice", reassign(ORDERS, 1, 1));
        show("list moves", admin.listPartitionReassignments(Set.of(MISSING)).reassignments());
        show("purge too far", admin.deleteRecords(Map.of(ORDERS, RecordsToDelete.beforeOffset(9))).all());
        show("move to a missing directory",
                admin.alterReplicaLogDirs(Map.of(new TopicPartitionReplica("orders", 0, 1), "/missing")).all());
    }

    private static void configs() {
        for (String pair : List.of("no.such=1", "retention.ms=x", "retention.ms=-2", "segment.bytes=1000000",
                "min.insync.replicas=0", "min.insync.replicas=x", "cleanup.policy=x", "compression.type=x",
                "preallocate=x", "min.cleanable.dirty.ratio=2.0", "leader.replication.throttled.replicas=x",
                "remote.storage.enable=true", "retention.ms")) {
            show("topic " + pair, set(TOPIC, "orders", pair));
        }
        for (String pair : List.of("auto.create.topics.enable=false", "log.dirs=/missing", "log.retention.ms=x",
                "log.retention.ms=0", "log.retention.hours=0", "max.connections.per.ip.overrides=localhost:100",
                "max.connections.per.ip.overrides=localhost", "group.consumer.assignment.interval.ms=500")) {
            show("broker " + pair, set(BROKER, "1", pair));
        }
        show("brokers ssl.client.auth", set(BROKER, "", "ssl.client.auth=none"));
        for (String pair : List.of("no.such=1", "consumer.session.timeout.ms=1", "consumer.session.timeout.ms=x",
                "consumer.assignment.interval.ms=500", "consumer.assignment.interval.ms=20000",
                "consumer.assignment.interval.ms=-1", "share.auto.offset.reset=x", "streams.num.standby.replicas=9")) {
            show("group " + pair, set(GROUP, "shop", pair));
        }
        for (String pair : List.of("no.such=1", "interval.ms=1", "match=x")) {
            show("subscription " + pair, set(CLIENT_METRICS, "all", pair));
        }
        show("unknown logger", set(BROKER_LOGGER, "1", "no.such=INFO"));
        show("unknown level", set(BROKER_LOGGER, "1", "root=LOUD"));
        show("configure missing", set(TOPIC, "missing", "retention.ms=1"));
        show("configure no group", set(GROUP, "", "consumer.session.timeout.ms=50000"));
        show("append to a number", alter(TOPIC, "orders", OpType.APPEND, "retention.ms=1"));
        show("set twice", alter(TOPIC, "orders", OpType.SET, "retention.ms=1", "retention.ms=2"));
        show("lags", alter(TOPIC, "orders", OpType.SET, "min.compaction.lag.ms=9", "max.compaction.lag.ms=1"));
        show("configs of missing", configsOf(TOPIC, "missing"));
        show("configs of a b", configsOf(TOPIC, "a b"));
        show("configs of no group", configsOf(GROUP, ""));
    }

    private static void groups() {
        for (String group : List.of("missing", "shop")) {
            show("consumer group " + group, admin.describeConsumerGroups(List.of(group)).all());
            show("classic group " + group, admin.describeClassicGroups(List.of(group)).all());
            show("share group " + group, admin.describeShareGroups(List.of(group)).all());
            show("streams group " + group, admin.describeStreamsGroups(List.of(group)).all());
            show("delete offsets " + group, admin.deleteConsumerGroupOffsets(group, Set.of(MISSING)).all());
            show("delete share offsets " + group, admin.deleteShareGroupOffsets(group, Set.of("orders")).all());
            show("remove a member " + group, admin.removeMembersFromConsumerGroup(group,
                    new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("nobody")))).all());
        }
        show("alter share offsets", admin.alterShareGroupOffsets("shop", Map.of(ORDERS, 0L)).all());
        show("delete a missing group", admin.deleteConsumerGroups(List.of("missing")).all());
        show("offsets of a missing group", admin.listConsumerGroupOffsets("missing").all());
        show("long offset metadata", admin.alterConsumerGroupOffsets("shop",
                Map.of(ORDERS, new OffsetAndMetadata(0, "x".repeat(5000)))).all());
        show("missing transaction", admin.describeTransactions(List.of("missing")).all());
        show("bad pattern", admin.listTransactions(new ListTransactionsOptions().filterOnTransactionalIdPattern("(")).all());
    }

    private static void access() {
        show("acl for another cluster", allow(ResourceType.CLUSTER, "other", "User:ann"));
        show("acl without a name", allow(ResourceType.TOPIC, "", "User:ann"));
        show("acl without a principal's type", allow(ResourceType.TOPIC, "orders", "ann"));
        show("describe a missing user", admin.describeUserScramCredentials(List.of("ann")).description("ann"));
        show("describe a user twice", admin.describeUserScramCredentials(List.of("ann", "ann")).description("ann"));
        show("delete a missing user", users(new UserScramCredentialDeletion("ann", SHA)));
        show("few iterations", users(user("ann", 1)));
        show("many iterations", users(user("ann", 20000)));
        show("alter a user twice", users(user("ann", 4096), user("ann", 4096)));
        show("unknown quota", quota("user", "ann", "no_such", 1));
        show("negative quota", quota("user", "ann", "producer_byte_rate", -1));
        show("fractional quota", quota("user", "ann", "producer_byte_rate", 1.5));
        show("quota of an unknown type", quota("team", "a", "producer_byte_rate", 1));
        show("byte quota of an address", quota("ip", "127.0.0.9", "producer_byte_rate", 1));
        show("quotas of an unknown type", admin.describeClientQuotas(
                ClientQuotaFilter.contains(List.of(ClientQuotaFilterComponent.ofEntityType("team")))).entities());
        show("create a token", admin.createDelegationToken().delegationToken());
        show("renew a token", admin.renewDelegationToken(new byte[1]).expiryTimestamp());
        show("expire a token", admin.expireDelegationToken(new byte[1]).expiryTimestamp());
        show("describe tokens", admin.describeDelegationToken().delegationTokens());
    }

    private static void cluster() throws Exception {
        Node node = admin.describeCluster().controller().get();
        show("unknown feature", feature("no.such", 1));
        show("feature too high", feature("group.version", 9));
        show("unregister a missing broker", admin.unregisterBroker(9).all());
        show("remove a missing voter", admin.removeRaftVoter(9, NO_SUCH_ID).all());
        show("add a voter again",
                admin.addRaftVoter(1, NO_SUCH_ID, Set.of(new RaftVoterEndpoint("CONTROLLER", node.host(), node.port()))).all());
    }

    private static void denials() {
        show("denied create", create("new", 1, 1));
        show("denied delete", admin.deleteTopics(List.of("orders")).all());
        show("denied describe", admin.describeTopics(List.of("orders")).allTopicNames());
        show("denied grow", grow("orders", NewPartitions.increaseTo(3)));
        show("denied offsets", admin.listOffsets(Map.of(ORDERS, OffsetSpec.latest())).all());
        show("denied producers", admin.describeProducers(List.of(ORDERS)).all());
        show("denied elect", admin.electLeaders(ElectionType.PREFERRED, Set.of(ORDERS)).all());
        show("denied reassign", reassign(ORDERS, 1));
        show("denied list moves", admin.listPartitionReassignments().reassignments());
        for (ConfigResource.Type type : List.of(TOPIC, BROKER, GROUP)) {
            show("denied configs " + type, configsOf(type, "1"));
            show("denied configure " + type, alter(type, "1", OpType.DELETE, "compression.type"));
        }
        show("denied list configs", admin.listConfigResources().all());
        show("denied directories", admin.describeLogDirs(List.of(1)).allDescriptions());
        show("denied group", admin.describeConsumerGroups(List.of("shop")).all());
        show("denied fence", admin.fenceProducers(List.of("till")).all());
        show("denied allow", allow(ResourceType.TOPIC, "orders", "User:ann"));
        show("denied acls", admin.describeAcls(AclBindingFilter.ANY).values());
        show("denied delete acls", admin.deleteAcls(List.of(AclBindingFilter.ANY)).all());
        show("denied users", admin.describeUserScramCredentials().all());
        show("denied alter users", users(user("ann", 4096)));
        show("denied quotas", admin.describeClientQuotas(ClientQuotaFilter.all()).entities());
        show("denied alter quotas", quota("user", "ann", "producer_byte_rate", 1));
        show("denied feature", feature("group.version", 1));
        show("denied quorum", admin.describeMetadataQuorum().quorumInfo());
        show("denied unregister", admin.unregisterBroker(9).all());
    }

    private static void show(String name, KafkaFuture<?> call) {
        try {
            call.get();
            System.out.println(name + " | NONE |");
        } catch (ExecutionException | InterruptedException error) {
            System.out.println(name + " | " + Errors.forException(error.getCause()) + " | " + error.getCause().getMessage());
        }
    }

    private static KafkaFuture<?> create(String name, int partitions, int replicas) {
        return create(new NewTopic(name, partitions, (short) replicas));
    }

    private static KafkaFuture<?> createWith(String name, String config, String value) {
        return create(new NewTopic(name, 1, (short) 1).configs(Collections.singletonMap(config, value)));
    }

    private static KafkaFuture<?> create(NewTopic topic) {
        return admin.createTopics(List.of(topic)).all();
    }

    private static KafkaFuture<?> grow(String topic, NewPartitions partitions) {
        return admin.createPartitions(Map.of(topic, partitions)).all();
    }

    private static KafkaFuture<?> reassign(TopicPartition partition, Integer... replicas) {
        var target = Optional.of(new NewPartitionReassignment(List.of(replicas)));
        return admin.alterPartitionReassignments(Map.of(partition, target)).all();
    }

    private static KafkaFuture<?> configsOf(ConfigResource.Type type, String name) {
        return admin.describeConfigs(List.of(new ConfigResource(type, name))).all();
    }

    private static KafkaFuture<?> set(ConfigResource.Type type, String name, String pair) {
        return alter(type, name, OpType.SET, pair);
    }

    private static KafkaFuture<?> alter(ConfigResource.Type type, String name, OpType operation, String... pairs) {
        List<AlterConfigOp> edits = Arrays.stream(pairs).map(pair -> Arrays.copyOf(pair.split("="), 2))
                .map(pair -> new AlterConfigOp(new ConfigEntry(pair[0], pair[1]), operation)).toList();
        return admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), edits),
                new AlterConfigsOptions().validateOnly(true)).all();
    }

    private static KafkaFuture<?> allow(ResourceType type, String name, String principal) {
        var entry = new AccessControlEntry(principal, "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW);
        return admin.createAcls(List.of(new AclBinding(new ResourcePattern(type, name, PatternType.LITERAL), entry))).all();
    }

    private static UserScramCredentialAlteration user(String name, int iterations) {
        return new UserScramCredentialUpsertion(name, new ScramCredentialInfo(SHA, iterations), "secret");
    }

    private static KafkaFuture<?> users(UserScramCredentialAlteration... changes) {
        return admin.alterUserScramCredentials(List.of(changes)).all();
    }

    private static KafkaFuture<?> quota(String type, String name, String key, double value) {
        var edits = List.of(new ClientQuotaAlteration.Op(key, value));
        return admin.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(Map.of(type, name)), edits))).all();
    }

    private static KafkaFuture<?> feature(String name, int level) {
        var update = new FeatureUpdate((short) level, FeatureUpdate.UpgradeType.UPGRADE);
        return admin.updateFeatures(Map.of(name, update), new UpdateFeaturesOptions().validateOnly(true)).all();
    }
}

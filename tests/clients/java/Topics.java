import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.FeatureMetadata;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
  * Uses Kafka's own clients to describe a topic by id, delete records, change features, and subscribe by a pattern that
  * the
  * broker resolves.
 *
  * <p>Topics BOOTSTRAP TOPIC OFFSET. The topic must have three partitions. Deletes the records before OFFSET in the
  * first
  * one, and all records in the second one. Then a consumer reads the remaining records. Prints one result a line.
 */
public final class Topics {
    private static String outcome(KafkaFuture<?> future) throws Exception {
        try {
            future.get();
            return "done";
        } catch (ExecutionException error) {
            return error.getCause().getClass().getSimpleName();
        }
    }

    private static void features(Admin admin) throws Exception {
        FeatureMetadata features = admin.describeFeatures().featureMetadata().get();
        new TreeMap<>(features.finalizedFeatures())
                .forEach((name, level) -> System.out.println("feature " + name + " " + level.maxVersionLevel()));
        for (Map.Entry<String, Integer> wanted : Map.of("metadata.version", 30, "transaction.version", 3).entrySet()) {
            FeatureUpdate update = new FeatureUpdate(wanted.getValue().shortValue(), FeatureUpdate.UpgradeType.UPGRADE);
            KafkaFuture<?> updated =
                    admin.updateFeatures(Map.of(wanted.getKey(), update), new UpdateFeaturesOptions()).all();
            System.out.println("update " + wanted.getKey() + " " + outcome(updated));
        }
    }

    private static void describe(Admin admin, String topic) throws Exception {
        Uuid id = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).topicId();
        TopicDescription found =
                admin.describeTopics(TopicCollection.ofTopicIds(Set.of(id))).allTopicIds().get().get(id);
        System.out.println("by-id " + found.name() + " " + found.partitions().size());
    }

    private static void delete(Admin admin, String topic, long offset) throws Exception {
        Map<TopicPartition, RecordsToDelete> wanted = Map.of(
                new TopicPartition(topic, 0), RecordsToDelete.beforeOffset(offset),
                new TopicPartition(topic, 1), RecordsToDelete.beforeOffset(-1));
        for (var row : admin.deleteRecords(wanted).lowWatermarks().entrySet()) {
            System.out.println("deleted " + row.getKey().partition() + " " + row.getValue().get().lowWatermark());
        }
        var refused = Map.of(new TopicPartition("__consumer_offsets", 0), RecordsToDelete.beforeOffset(-1));
        System.out.println("internal " + outcome(admin.deleteRecords(refused).all()));
    }

    private static void read(String bootstrap, String topic, long expected) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "by-pattern",
                "group.protocol", "consumer", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(new SubscriptionPattern(topic.substring(0, 2) + ".*"));
            long deadline = System.nanoTime() + Duration.ofSeconds(30).toNanos();
            long count = 0;
            while (count < expected && System.nanoTime() < deadline) {
                count += consumer.poll(Duration.ofMillis(200)).count();
            }
            System.out.println("read " + count);
        }
    }

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[1];
        long offset = Long.parseLong(arguments[2]);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            features(admin);
            describe(admin, topic);
            delete(admin, topic, offset);
        }
        read(arguments[0], topic, 200 - offset);
    }
}

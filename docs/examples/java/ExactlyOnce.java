import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes exactly one receipt for each order. Give each running copy its own INSTANCE. */
public class ExactlyOnce {
    private static volatile boolean stopping;

    public static void main(String[] args) {
        var servers = System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092");
        Map<String, Object> producing = Map.of(
            "bootstrap.servers", servers,
            "transactional.id", "billing-" + System.getenv().getOrDefault("INSTANCE", "1"),
            "transaction.timeout.ms", 30000,
            "retry.backoff.ms", 20,
            "request.timeout.ms", 10000);
        Map<String, Object> consuming = Map.of(
            "bootstrap.servers", servers,
            "group.id", "billing",
            "group.protocol", "consumer",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "isolation.level", "read_committed",
            "retry.backoff.ms", 20,
            "request.timeout.ms", 10000);
        // Ctrl-C waits until the transaction has ended and the consumer has left its group.
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            // This fences an earlier run of this instance, and ends the transaction that it left open.
            producer.initTransactions();
            // With a listener, the consumer gives up partitions only inside poll(), when no transaction is open.
            consumer.subscribe(List.of("orders"), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) { }

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) { }
            });
            while (!stopping) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                if (!orders.isEmpty()) {
                    process(orders, consumer, producer);
                }
            }
        } finally {
            closed.complete(null);
        }
    }

    private static void process(ConsumerRecords<String, String> orders, Consumer<?, ?> consumer,
                                Producer<String, String> producer) {
        producer.beginTransaction();
        try {
            for (var order : orders) {
                producer.send(new ProducerRecord<>("receipts", order.key(), "paid for " + order.value()));
            }
            producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        } catch (KafkaException error) {
            System.err.println("aborting: " + error);
            // This throws if the producer cannot go on. The next start then settles the transaction.
            producer.abortTransaction();
            for (var partition : orders.partitions()) {
                consumer.seek(partition, orders.records(partition).get(0).offset());
            }
        }
    }
}

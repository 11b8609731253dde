import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints each order at least once. */
public class OrderConsumer {
    private static volatile boolean stopping;

    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
            "group.id", "shipping",
            "group.protocol", "consumer",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "isolation.level", "read_committed",
            "retry.backoff.ms", 20,
            "request.timeout.ms", 10000);
        // Ctrl-C waits until the consumer has left its group.
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!stopping) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                for (var order : orders) {
                    System.out.println(order.key() + " ordered " + order.value());
                }
                try {
                    consumer.commitSync(orders.nextOffsets());
                } catch (CommitFailedException error) {
                    System.err.println("another member will read these orders again: " + error);
                }
            }
        } finally {
            closed.complete(null);
        }
    }
}

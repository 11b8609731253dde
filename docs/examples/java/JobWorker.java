import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Runs one job at a time, and renews its lock meanwhile. */
public class JobWorker {
    private static volatile boolean stopping;

    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
            "group.id", "workers",
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", "record_limit",
            "max.poll.interval.ms", 86_400_000,
            "max.poll.records", 1);
        // Ctrl-C waits until the running job is acknowledged.
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            while (!stopping) {
                consumer.poll(Duration.ofSeconds(1)).forEach(job -> run(consumer, job));
            }
        } finally {
            closed.complete(null);
        }
    }

    static void run(ShareConsumer<String, String> consumer, ConsumerRecord<String, String> job) {
        // The lock may have expired while the job waited in the client's buffer.
        if (!acknowledge(consumer, job, AcknowledgeType.RENEW)) {
            return;
        }
        var outcome = CompletableFuture.supplyAsync(() -> work(job)).exceptionally(error -> {
            System.err.println("failed " + job.value() + ": " + error);
            return AcknowledgeType.RELEASE;
        });
        AcknowledgeType type;
        do {
            long renewMs = Math.min(consumer.acquisitionLockTimeoutMs().orElseThrow() / 3, 10_000);
            type = outcome.copy().completeOnTimeout(AcknowledgeType.RENEW, renewMs, TimeUnit.MILLISECONDS).join();
        } while (acknowledge(consumer, job, type) && type == AcknowledgeType.RENEW);
        // After a lost lock, the job is still running.
        outcome.join();
    }

    static boolean acknowledge(
            ShareConsumer<String, String> consumer, ConsumerRecord<String, String> job, AcknowledgeType type) {
        consumer.acknowledge(job, type);
        var error = consumer.commitSync().values().stream().flatMap(Optional::stream).findAny();
        if (error.isPresent()) {
            System.err.println("lost the lock of " + job.value() + ": " + error.get());
        } else if (type == AcknowledgeType.RENEW) {
            // This returns the same job. The client takes no further acknowledgement for it before that.
            consumer.poll(Duration.ofSeconds(1));
        }
        return error.isEmpty();
    }

    /** Stands for your code. The job "resize 2500" takes 2500 ms. */
    static AcknowledgeType work(ConsumerRecord<String, String> job) {
        System.out.println(System.currentTimeMillis() + " started " + job.value());
        try {
            Thread.sleep(Long.parseLong(job.value().split(" ")[1]));
        } catch (InterruptedException error) {
            return AcknowledgeType.RELEASE;
        }
        System.out.println(System.currentTimeMillis() + " finished " + job.value());
        return AcknowledgeType.ACCEPT;
    }
}

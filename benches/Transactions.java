import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Measures transactions beside plain writes, on any cluster that speaks Kafka's protocol. README.md says how to run it.
 *
 * <p>Each round writes 100 records of 100 bytes over three partitions. Rounds follow each other without a pause, so a
 * transaction may have to wait for the markers of the one before it. As many rounds before them warm everything up.
 */
public final class Transactions {
    private static final int RECORDS = 100;
    private static final int PARTITIONS = 3;
    private static final byte[] VALUE = new byte[100];
    private static final String TOPIC = "bench-transactions-" + System.currentTimeMillis();

    public static void main(String[] arguments) throws Exception {
        if (arguments.length == 0 || arguments[0].startsWith("-")) {
            System.err.println("usage: Transactions.java BOOTSTRAP [ROUNDS]");
            System.exit(2);
        }
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        int rounds = arguments.length > 1 ? Integer.parseInt(arguments[1]) : 500;
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            short replicas = (short) Math.min(3, admin.describeCluster().nodes().get().size());
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, replicas))).all().get();
            try (var plain = producer(arguments[0], null); var transactional = producer(arguments[0], TOPIC)) {
                transactional.initTransactions();
                measure(plain, transactional, rounds);
                System.out.print(measure(plain, transactional, rounds));
            } finally {
                admin.deleteTopics(List.of(TOPIC)).all().get();
            }
        }
    }

    private static String measure(
        KafkaProducer<byte[], byte[]> plain, KafkaProducer<byte[], byte[]> transactional, int rounds) throws Exception {
        long[] produce = new long[rounds], commit = new long[rounds], whole = new long[rounds];
        for (int round = 0; round < rounds; round++) {
            long start = System.nanoTime();
            write(plain);
            produce[round] = System.nanoTime() - start;
        }
        for (int round = 0; round < rounds; round++) {
            long start = System.nanoTime();
            transactional.beginTransaction();
            write(transactional);
            long written = System.nanoTime();
            transactional.commitTransaction();
            commit[round] = System.nanoTime() - written;
            whole[round] = System.nanoTime() - start;
        }
        return line("plain produce", produce) + line("commit call", commit) + line("whole transaction", whole);
    }

    private static KafkaProducer<byte[], byte[]> producer(String bootstrap, String transactionalId) {
        // Only the flush sends, so each partition gets one batch a round.
        var config = new HashMap<String, Object>(Map.of("acks", "all", "linger.ms", 1000));
        config.put("bootstrap.servers", bootstrap);
        config.put("transactional.id", transactionalId);
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /** Writes the records of one round, and waits for their acks. */
    private static void write(KafkaProducer<byte[], byte[]> producer) throws Exception {
        List<Future<?>> acks = new ArrayList<>();
        for (int record = 0; record < RECORDS; record++) {
            acks.add(producer.send(new ProducerRecord<>(TOPIC, record % PARTITIONS, null, VALUE)));
        }
        producer.flush();
        for (Future<?> ack : acks) {
            ack.get();
        }
    }

    private static String line(String name, long[] nanoseconds) {
        Arrays.sort(nanoseconds);
        double p50 = nanoseconds[nanoseconds.length / 2] / 1e6, p99 = nanoseconds[nanoseconds.length * 99 / 100] / 1e6;
        return String.format(Locale.ROOT, "%-18s p50 %7.2f ms   p99 %7.2f ms%n", name, p50, p99);
    }
}

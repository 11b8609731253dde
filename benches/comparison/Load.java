// A producer and a consumer of Java's client with its default settings. loads.py has the protocol and the method.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.AppInfoParser;

public class Load {
    static final long MILLISECOND = 1_000_000, BUCKET_NANOSECONDS = 100_000, PATIENCE_NANOSECONDS = 60_000_000_000L;

    final Map<String, Object> settings;
    final String topic;
    final int partitions, recordBytes, keys;
    final long rate, warmUpMs, measuredMs;
    final int[] latencies = new int[(int) (PATIENCE_NANOSECONDS / BUCKET_NANOSECONDS)];
    // Each of these has one thread that writes it.
    volatile long begin = Long.MAX_VALUE, end = Long.MAX_VALUE, acked, ackedInTime, received;
    volatile boolean isOver;
    long sent;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        System.out.println(AppInfoParser.getVersion());
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) new Load(new Scanner(line)).run();
    }

    Load(Scanner words) {
        settings = Map.of("bootstrap.servers", words.next());
        topic = words.next();
        partitions = words.nextInt();
        recordBytes = words.nextInt();
        keys = words.nextInt();
        rate = words.nextLong();
        warmUpMs = words.nextLong();
        measuredMs = words.nextLong();
    }

    void run() throws Exception {
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            var all = IntStream.range(0, partitions).mapToObj(n -> new TopicPartition(topic, n)).toList();
            consumer.assign(all);
            consumer.seekToEnd(all);
            all.forEach(consumer::position);
            var reader = new Thread(() -> consume(consumer));
            reader.start();
            produce(producer);
            long deadline = System.nanoTime() + PATIENCE_NANOSECONDS;
            while (received < acked && System.nanoTime() < deadline) Thread.sleep(10);
            isOver = true;
            reader.join();
        }
        var result = new StringBuilder(sent + " " + acked + " " + ackedInTime + " " + received);
        for (int bucket = 0; bucket < latencies.length; bucket++) {
            if (latencies[bucket] > 0) result.append(' ').append(bucket).append(':').append(latencies[bucket]);
        }
        System.out.println(result);
    }

    void produce(KafkaProducer<byte[], byte[]> producer) {
        var random = new Random(1);
        ByteBuffer value = ByteBuffer.allocate(recordBytes), key = ByteBuffer.allocate(Integer.BYTES);
        random.nextBytes(value.array());
        Callback count = (metadata, error) -> {
            if (error != null) return;
            long now = System.nanoTime();
            acked++;
            if (begin <= now && now < end) ackedInTime++;
        };
        producer.partitionsFor(topic);
        long start = System.nanoTime();
        begin = start + warmUpMs * MILLISECOND;
        end = begin + measuredMs * MILLISECOND;
        boolean hasBegun = false;
        for (long now; (now = System.nanoTime()) < end; ) {
            if (!hasBegun && now >= begin) {
                hasBegun = true;
                System.out.println("begin");
            }
            long due = rate == 0 ? now : start + sent * 1000 / rate * MILLISECOND;
            if (due > now) {
                LockSupport.parkNanos(due - now);
                continue;
            }
            // The client copies key and value before `send` returns.
            byte[] chosen = keys == 0 ? null : key.putInt(0, random.nextInt(keys)).array();
            producer.send(new ProducerRecord<>(topic, chosen, value.putLong(0, due).array()), count);
            sent++;
        }
        System.out.println("end");
        producer.flush();
    }

    void consume(KafkaConsumer<byte[], byte[]> consumer) {
        while (!isOver) {
            var records = consumer.poll(Duration.ofMillis(100));
            long now = System.nanoTime();
            for (var record : records) {
                long due = ByteBuffer.wrap(record.value()).getLong();
                if (due >= begin) latencies[(int) Math.min((now - due) / BUCKET_NANOSECONDS, latencies.length - 1)]++;
            }
            received += records.count();
        }
    }
}

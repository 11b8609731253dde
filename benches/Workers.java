import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The clients of benches/queues. Reads one command a line, and answers each with a line of JSON. */
public final class Workers {
    private static final String TOPIC = "jobs";
    /** The pause after each poll outside of a measurement, in which the workers must not use up the records. */
    private static final int IDLE_PAUSE_MS = 100;
    private static final int FAILOVER_PAUSE_MS = 20;

    private final Map<String, Object> client;
    private final Admin admin;
    private final int partitions;
    private final long recordsPerPartition;
    private final List<Thread> threads = new ArrayList<>();
    /** For each partition, the time of the last confirmation and the longest interval between two, in nanoseconds. */
    private final long[] confirmedAt;
    private final long[] longestGap;
    private String group;
    private volatile int pauseMs;
    private volatile boolean isLeaving;
    private volatile boolean isNearEnd;

    private Workers(String bootstrap, int partitions, long records) {
        this.client = Map.of("bootstrap.servers", bootstrap);
        this.admin = Admin.create(client);
        this.partitions = partitions;
        this.recordsPerPartition = records / partitions;
        this.confirmedAt = new long[partitions];
        this.longestGap = new long[partitions];
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Workers workers = new Workers(arguments[0], Integer.parseInt(arguments[1]), Long.parseLong(arguments[2]));
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            System.out.println(switch (words[0]) {
                case "fill" -> workers.fill(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
                case "defer" -> workers.defer(words[1], Integer.parseInt(words[2]));
                case "set" -> workers.set(words[1], words[2], words[3]);
                case "join" -> workers.join(words[1], Integer.parseInt(words[2]), words[3].equals("timed"));
                case "run" -> workers.run(Long.parseLong(words[1]));
                case "roles" -> workers.roles();
                case "gaps" -> workers.gaps(Long.parseLong(words[1]));
                case "leave" -> workers.leave();
                default -> throw new IllegalArgumentException("unknown command " + words[0]);
            });
        }
        Runtime.getRuntime().halt(0);
    }

    /** Creates and fills the topic. The producer has its default settings, so a batch has 16 KiB. */
    private String fill(int valueBytes, int keys) throws Exception {
        Random random = new Random(1);
        NewTopic topic = new NewTopic(TOPIC, partitions, (short) 3).configs(Map.of("min.insync.replicas", "2"));
        admin.createTopics(List.of(topic)).all().get();
        byte[] value = new byte[valueBytes];
        try (var producer = new KafkaProducer<>(client, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (long round = 0; round < recordsPerPartition; round++) {
                for (int partition = 0; partition < partitions; partition++) {
                    int number = random.nextInt(Math.max(keys / partitions, 1)) * partitions + partition;
                    byte[] key = keys == 0 ? null : Integer.toString(number).getBytes(StandardCharsets.UTF_8);
                    Future<?> sent = producer.send(new ProducerRecord<>(TOPIC, partition, key, value));
                    // The first write waits for the new leader, and the last one for all others.
                    if (round == 0 || round == recordsPerPartition - 1) {
                        sent.get();
                    }
                }
            }
        }
        return "{}";
    }

    private String set(String name, String config, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(config, value), AlterConfigOp.OpType.SET);
        var resource = new ConfigResource(ConfigResource.Type.GROUP, name);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        return "{}";
    }

    /** Lets a group with a back-off fail every second one of its first records, until this many are deferred. */
    private String defer(String name, int count) {
        Map<String, Object> config = new HashMap<>(client);
        config.putAll(Map.of("group.id", name, "share.acknowledgement.mode", "explicit"));
        try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            for (int deferred = 0; deferred < count; consumer.commitSync()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    boolean fails = record.offset() % 2 == 0;
                    consumer.acknowledge(record, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                    deferred += fails ? 1 : 0;
                }
            }
        }
        return "{}";
    }

    /** Starts the workers of a new group, and waits until each of them has records and its final assignment. */
    private String join(String name, int count, boolean timesConfirmations) throws Exception {
        group = name;
        pauseMs = IDLE_PAUSE_MS;
        isLeaving = false;
        isNearEnd = false;
        CountDownLatch working = new CountDownLatch(count);
        for (int index = 0; index < count; index++) {
            threads.add(new Thread(() -> work(working, timesConfirmations)));
            threads.get(index).start();
        }
        if (!working.await(120, TimeUnit.SECONDS)) {
            throw new IllegalStateException("some workers get no records");
        }
        // Two heartbeats bring the last assignment to the first workers.
        Thread.sleep(1000);
        return "{}";
    }

    /** The consumer has its default settings: each poll accepts the records of the one before, 500 or so. */
    private void work(CountDownLatch working, boolean timesConfirmations) {
        Map<String, Object> config = Map.of("bootstrap.servers", client.get("bootstrap.servers"), "group.id", group);
        try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            // A callback costs the client much time, so the throughput is read from the brokers instead.
            if (timesConfirmations) {
                consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                    if (error == null) {
                        offsets.keySet().forEach(partition -> confirm(partition.partition()));
                    }
                });
            }
            consumer.subscribe(List.of(TOPIC));
            for (boolean hasWorked = false; !isLeaving; ) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    continue;
                }
                if (!hasWorked) {
                    hasWorked = true;
                    working.countDown();
                }
                if (records.iterator().next().offset() > recordsPerPartition * 0.95) {
                    isNearEnd = true;
                }
                if (pauseMs > 0) {
                    Thread.sleep(pauseMs);
                }
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    /** Works at full speed until the time is over or a partition runs out. Counts by the stored lag. */
    private String run(long limitMs) throws Exception {
        long before = acknowledged();
        long began = System.nanoTime();
        pauseMs = 0;
        while (!isNearEnd && System.nanoTime() - began < limitMs * 1_000_000) {
            Thread.sleep(10);
        }
        pauseMs = IDLE_PAUSE_MS;
        long records = acknowledged() - before;
        return "{\"records\": " + records + ", \"seconds\": " + (System.nanoTime() - began) / 1e9 + "}";
    }

    private long acknowledged() throws Exception {
        var offsets = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec()));
        var found = offsets.partitionsToOffsetInfo(group).get().values();
        return found.stream().mapToLong(one -> one == null ? 0 : recordsPerPartition - one.lag().orElseThrow()).sum();
    }

    /** Returns the group's coordinator and each partition's leader, and begins to time the gaps. */
    private String roles() throws Exception {
        pauseMs = FAILOVER_PAUSE_MS;
        int coordinator = admin.describeShareGroups(List.of(group)).all().get().get(group).coordinator().id();
        var topic = admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC);
        var leaders = topic.partitions().stream().map(partition -> partition.leader().id()).toList();
        Thread.sleep(1000);
        synchronized (this) {
            Arrays.fill(longestGap, 0);
        }
        return "{\"coordinator\": " + coordinator + ", \"leaders\": " + leaders + "}";
    }

    private synchronized void confirm(int partition) {
        long now = System.nanoTime();
        longestGap[partition] = Math.max(longestGap[partition], now - confirmedAt[partition]);
        confirmedAt[partition] = now;
    }

    /** Waits until all partitions have flowed for three seconds. Returns the longest gap of each, in seconds. */
    private String gaps(long limitMs) throws Exception {
        long began = System.nanoTime();
        long flowingSince = began;
        for (long now = began; now - flowingSince < 3e9 && now - began < limitMs * 1e6; now = System.nanoTime()) {
            synchronized (this) {
                if (now - Arrays.stream(confirmedAt).min().orElseThrow() > 5e8 && !isNearEnd) {
                    flowingSince = now;
                }
            }
            Thread.sleep(20);
        }
        synchronized (this) {
            for (int partition = 0; partition < partitions; partition++) {
                confirm(partition);
            }
            var seconds = Arrays.stream(longestGap).mapToObj(gap -> String.valueOf(gap / 1e9));
            return "{\"gaps\": [" + seconds.collect(Collectors.joining(", ")) + "], \"ran_out\": " + isNearEnd + "}";
        }
    }

    private String leave() throws Exception {
        isLeaving = true;
        for (Thread thread : threads) {
            thread.join();
        }
        threads.clear();
        return "{}";
    }
}

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs transactions with Kafka's client. tests/transactions/story.rs describes the arguments and the commands. */
public final class Transactor {
    private static final int PARTITIONS = 3;
    private static final Duration POLL = Duration.ofMillis(200);

    private final Map<String, Object> consumerConfig = new HashMap<>();
    private final KafkaProducer<String, String> producer;

    private Transactor(String bootstrap, String name, String protocol) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", bootstrap, "transactional.id", name, "transaction.timeout.ms", 600_000,
            "request.timeout.ms", 3000);
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        consumerConfig.putAll(Map.of(
            "bootstrap.servers", bootstrap, "group.id", name, "group.protocol", protocol,
            "enable.auto.commit", false, "auto.offset.reset", "earliest", "isolation.level", "read_committed",
            "max.poll.records", 1, "fetch.max.wait.ms", 100));
    }

    public static void main(String[] arguments) throws Exception {
        Transactor transactor = new Transactor(arguments[0], arguments[1], arguments[2]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                System.out.println("answer " + transactor.run(line.split(" ")));
            } catch (ProducerFencedException error) {
                System.out.println("answer fenced");
            }
        }
    }

    private String run(String[] words) throws Exception {
        switch (words[0]) {
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "send" -> send(words[1]);
            case "copy" -> copy(Integer.parseInt(words[1]));
            case "read" -> {
                return read(words[1]);
            }
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return "ok";
    }

    private void send(String value) throws Exception {
        for (int partition = 0; partition < PARTITIONS; partition++) {
            producer.send(new ProducerRecord<>("out", partition, null, value)).get();
        }
    }

    private void copy(int count) throws Exception {
        try (var consumer = newConsumer()) {
            consumer.subscribe(List.of("in"));
            for (int copied = 0; copied < count;) {
                var records = consumer.poll(POLL);
                for (var record : records) {
                    send(record.value().toUpperCase(Locale.ROOT));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    copied++;
                }
            }
        }
    }

    private String read(String last) {
        try (var consumer = newConsumer()) {
            consumer.assign(List.of(new TopicPartition("out", 0)));
            List<String> values = new ArrayList<>();
            while (!values.contains(last)) {
                consumer.poll(POLL).forEach(record -> values.add(record.value()));
            }
            return String.join(" ", values);
        }
    }

    private KafkaConsumer<String, String> newConsumer() {
        return new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer());
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Reads topics in a consumer group. tests/share/workers.rs describes the arguments and the output. */
public final class PlainReader {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0], "group.id", "readers", "group.protocol", "consumer",
            "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments).subList(1, arguments.length));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println("read " + record.topic() + " " + record.offset() + " " + record.value());
            }
        }
    }
}

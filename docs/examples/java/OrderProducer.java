import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class OrderProducer {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
            "retry.backoff.ms", 20,
            "request.timeout.ms", 10000);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var results = List.of(
                producer.send(new ProducerRecord<>("orders", "alice", "a book")),
                producer.send(new ProducerRecord<>("orders", "carol", "a pen")),
                producer.send(new ProducerRecord<>("orders", "alice", "a lamp")));
            for (var result : results) {
                var stored = result.get();
                System.out.printf("stored in partition %d at offset %d%n", stored.partition(), stored.offset());
            }
        }
    }
}

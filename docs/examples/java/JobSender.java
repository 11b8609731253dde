import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends a job for later. The arguments are the job and its delay in milliseconds. */
public class JobSender {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv().getOrDefault("BOOTSTRAP_SERVERS", "127.0.0.1:9092"));
        String job = args[0], delayMs = args[1];
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var record = new ProducerRecord<String, String>("jobs.later", job);
            record.headers().add("highwater.deliver.after", delayMs.getBytes(StandardCharsets.UTF_8));
            producer.send(record).get();
        }
    }
}

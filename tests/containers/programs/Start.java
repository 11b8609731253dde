import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with the classes for apache/kafka and cp-kafka, and sends a record through each container. */
public class Start {
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(arguments[0]);
        try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
            start(kafka);
            System.out.println("KafkaContainer: " + roundTrip(kafka.getBootstrapServers()));
        }
        try (var kafka = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"))) {
            start(kafka);
            System.out.println("ConfluentKafkaContainer: " + roundTrip(kafka.getBootstrapServers()));
        }
    }

    static void start(GenericContainer<?> kafka) {
        kafka.withCreateContainerCmdModifier(create -> create.withName("highwater-test-java"));
        kafka.withLogConsumer(frame -> System.err.print(frame.getUtf8String())).start();
    }

    static String roundTrip(String bootstrap) throws Exception {
        Map<String, Object> producing = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "a book")).get();
        }
        Map<String, Object> consuming =
            Map.of("bootstrap.servers", bootstrap, "group.id", "shop", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            return consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
        }
    }
}

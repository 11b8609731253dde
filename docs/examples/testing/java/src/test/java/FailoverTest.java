import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class FailoverTest {
    @AutoClose
    HighwaterCluster cluster;

    @BeforeEach
    void startCluster() throws Exception {
        cluster = new HighwaterCluster(3);
    }

    @Test
    void noOrderIsLostWhenTheLeaderDies() throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", cluster.bootstrap());
        try (var admin = Admin.create(settings)) {
            admin.createTopics(List.of(new NewTopic("orders", 1, (short) 3))).all().get();
        }

        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "a book")).get();
            cluster.control("kill", producer.partitionsFor("orders").get(0).leader().id());
            producer.send(new ProducerRecord<>("orders", "a lamp")).get();
        }

        List<String> orders = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition("orders", 0)));
            consumer.seekToBeginning(consumer.assignment());
            while (orders.size() < 2) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> orders.add(record.value()));
            }
        }
        assertEquals(List.of("a book", "a lamp"), orders);
    }
}

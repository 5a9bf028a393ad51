import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class Produce {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", "127.0.0.1:9092",
            "request.timeout.ms", 3000,
            "socket.connection.setup.timeout.ms", 2000);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (String item : List.of("tea", "milk")) {
                producer.send(new ProducerRecord<>("carts", "ann", item)).get();
                System.out.println("stored " + item);
            }
        }
    }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class Consume {
    static volatile boolean stop;

    public static void main(String[] args) {
        var closed = new Semaphore(0);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stop = true;
            closed.acquireUninterruptibly();
        }));

        Map<String, Object> settings = Map.of(
            "bootstrap.servers", "127.0.0.1:9092",
            "group.id", "readers",
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "request.timeout.ms", 3000,
            "socket.connection.setup.timeout.ms", 2000);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("carts"));
            while (!stop) {
                var records = consumer.poll(Duration.ofSeconds(1));
                for (var record : records) {
                    System.out.println("received " + record.value());
                }
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        } finally {
            closed.release();
        }
    }
}

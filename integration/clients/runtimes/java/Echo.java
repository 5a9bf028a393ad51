import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An echo client for kafka-clients 2.8 and later. The protocol is documented in ../doc.go. */
public final class Echo {
    private static volatile boolean stopped;

    private Echo() {}

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var reader = new Thread(() -> consume(args[0], args[1]));
        reader.start();
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "metadata.max.age.ms", 1000);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                if (line.equals("stop")) {
                    stopped = true;
                    reader.join();
                } else {
                    String[] fields = line.split(" ");
                    producer.send(new ProducerRecord<>(args[1], Integer.parseInt(fields[0]), null, fields[1])).get();
                }
                System.out.println("ok");
            }
        }
        System.exit(0);
    }

    private static void consume(String brokers, String topic) {
        // Without a reset policy, a position that the broker does not confirm is an exception.
        Map<String, Object> settings =
            Map.of("bootstrap.servers", brokers, "metadata.max.age.ms", 1000, "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> all =
                consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            consumer.assign(all);
            consumer.seekToEnd(all);
            all.forEach(consumer::position);
            System.out.println("ok");
            while (!stopped) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("got " + record.value()));
            }
        }
    }
}

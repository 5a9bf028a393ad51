import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * Writes three records and reads them back as a consumer group.
 *
 * Needs org.apache.kafka:kafka-clients and a binding of slf4j on the class path:
 *   java -cp 'libs/*' Example.java 127.0.0.1:9092
 * For a cluster with TLS and authentication, add the path of a client file:
 *   java -cp 'libs/*' Example.java 127.0.0.1:9092 secure/client.properties
 */
public class Example {
    static final String TOPIC = "greetings";

    public static void main(String[] args) throws Exception {
        // acks=all and idempotence are the defaults.
        Properties p = common(args);
        p.put("key.serializer", "org.apache.kafka.common.serialization.StringSerializer");
        p.put("value.serializer", "org.apache.kafka.common.serialization.StringSerializer");
        try (var producer = new KafkaProducer<String, String>(p)) {
            for (String greeting : List.of("hello", "bonjour", "hallo")) {
                var written = producer.send(new ProducerRecord<>(TOPIC, "greeting", greeting)).get();
                System.out.printf("wrote %s to partition %d at offset %d%n", greeting, written.partition(), written.offset());
            }
        }

        Properties c = common(args);
        c.put("key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        c.put("value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        c.put("group.id", "readers");
        c.put("auto.offset.reset", "earliest"); // where a new group starts
        c.put("enable.auto.commit", "false");   // offsets are committed below, after the work is done
        try (var consumer = new KafkaConsumer<String, String>(c)) { // close() leaves the group
            consumer.subscribe(List.of(TOPIC));
            for (int read = 0; read < 3; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.printf("read %s%n", record.value());
                    read++;
                }
                consumer.commitSync();
            }
        }
    }

    static Properties common(String[] args) throws IOException {
        String brokers = args.length > 0 ? args[0] : "127.0.0.1:9092";
        Properties p = new Properties();
        if (args.length > 1) {
            try (var file = Files.newBufferedReader(Path.of(args[1]))) {
                p.load(file);
            }
        }
        p.put("bootstrap.servers", brokers);
        p.put("request.timeout.ms", "3000"); // the time to detect a frozen broker
        p.put("socket.connection.setup.timeout.ms", "2000");
        return p;
    }
}

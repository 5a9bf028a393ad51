import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Reads partition 0 of a topic. The arguments are the brokers, the topic, and queries of the form BY,AT,ISOLATION,COUNT.
 * It prints the offset, the key and the size of each record, and an empty line after each query.
 */
public final class Read {
    private Read() {}

    public static void main(String[] args) {
        var partition = new TopicPartition(args[1], 0);
        for (String query : List.of(args).subList(2, args.length)) {
            String[] fields = query.split(",");
            Map<String, Object> settings =
                Map.of("bootstrap.servers", args[0], "isolation.level", fields[2], "auto.offset.reset", "none");
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
                consumer.assign(List.of(partition));
                long at = Long.parseLong(fields[1]);
                switch (fields[0]) {
                    case "start" -> consumer.seekToBeginning(List.of(partition));
                    case "offset" -> consumer.seek(partition, at);
                    default -> consumer.seek(partition, consumer.offsetsForTimes(Map.of(partition, at)).get(partition).offset());
                }
                System.out.println(read(consumer, Integer.parseInt(fields[3])));
            }
        }
    }

    private static StringBuilder read(KafkaConsumer<String, byte[]> consumer, int count) {
        var lines = new StringBuilder();
        while (count > 0) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                if (count-- > 0) {
                    lines.append(record.offset()).append(' ').append(record.key()).append(' ').append(record.value().length).append('\n');
                }
            }
        }
        return lines;
    }
}

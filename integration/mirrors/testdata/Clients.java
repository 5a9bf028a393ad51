import java.io.IOException;
import java.io.OutputStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/** Applications that move between clusters. Each one runs until its standard input ends, and then stops gracefully. */
public final class Clients {
    private Clients() {}

    public static void main(String[] args) throws IOException {
        switch (args[0]) {
            case "consume" -> consume(args[1], args[2], args[3], args[4]);
            case "count" -> count(args[1], args[2], args[3], args[4], args[5]);
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    private static void awaitEndOfInput() {
        try {
            System.in.transferTo(OutputStream.nullOutputStream());
        } catch (IOException e) {
            e.printStackTrace();
        }
    }

    /** Prints the partition and the offset of each record. A missing or invalid committed offset ends the program. */
    private static void consume(String brokers, String group, String topic, String protocol) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", brokers,
                "group.id", group,
                "group.protocol", protocol,
                "isolation.level", "read_committed",
                "auto.offset.reset", "none",
                "auto.commit.interval.ms", 500);
        AtomicBoolean running = new AtomicBoolean(true);
        Thread watcher = new Thread(() -> {
            awaitEndOfInput();
            running.set(false);
        });
        watcher.setDaemon(true);
        watcher.start();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (running.get()) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println(record.partition() + " " + record.offset());
                }
            }
            consumer.commitSync();
        }
    }

    /** Counts the records with each value, exactly once, and writes every new count to the output topic. */
    private static void count(String brokers, String application, String input, String output, String stateDir) {
        Properties config = new Properties();
        config.putAll(Map.of(
                "bootstrap.servers", brokers,
                "application.id", application,
                "state.dir", stateDir,
                "processing.guarantee", "exactly_once_v2",
                "commit.interval.ms", "200",
                "repartition.purge.interval.ms", "1000",
                // Streams does not leave its group when it stops, so the group is empty only after this time.
                "session.timeout.ms", "10000",
                "transaction.timeout.ms", "60000"));
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(input, Consumed.with(Serdes.String(), Serdes.String()))
                .groupBy((key, value) -> value, Grouped.with("values", Serdes.String(), Serdes.String()))
                .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withCachingDisabled())
                .toStream()
                .mapValues(count -> Long.toString(count))
                .to(output, Produced.with(Serdes.String(), Serdes.String()));
        try (KafkaStreams streams = new KafkaStreams(builder.build(), config)) {
            streams.setStateListener((state, previous) -> {
                if (state == KafkaStreams.State.PENDING_ERROR) {
                    Runtime.getRuntime().halt(1);
                }
            });
            streams.start();
            awaitEndOfInput();
        }
    }
}

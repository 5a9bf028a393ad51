import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Apache Kafka's producer, consumer and share consumer. They recover by themselves, so an exception is a failure. */
final class KafkaClients {
    private static final int PARTITIONS = 3;
    private static final Duration POLL = Duration.ofMillis(200);

    private KafkaClients() {}

    static void runGroup(Workload workload, String protocol) throws Exception {
        Thread producer = workload.start(() -> produce(workload));
        var settings = settings(workload);
        settings.put("group.id", workload.name);
        settings.put("group.protocol", protocol);
        settings.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(workload.name));
            Map<Integer, Long> next = new HashMap<>();
            while (!workload.isClosed()) {
                for (var record : poll(consumer, next, workload)) {
                    workload.process(record.value());
                    next.put(record.partition(), record.offset() + 1);
                }
            }
            consumer.commitSync();
        }
        producer.join();
    }

    /**
     * With group.protocol=consumer, the client's own threads race after a change of leader: one starts to validate a
     * position that the other has just found valid. That poll loses the records that it has already collected, so the
     * consumer returns to the offsets after those that were processed.
     */
    private static ConsumerRecords<String, String> poll(
            KafkaConsumer<String, String> consumer, Map<Integer, Long> next, Workload workload) {
        try {
            return consumer.poll(POLL);
        } catch (IllegalStateException error) {
            if (!"Cannot set a new position without a valid current position".equals(error.getMessage())) {
                throw error;
            }
            workload.tolerate(error);
            for (var partition : consumer.assignment()) {
                consumer.seek(partition, next.getOrDefault(partition.partition(), 0L));
            }
            return ConsumerRecords.empty();
        }
    }

    /** Also checks that a record is never delivered again after the broker has confirmed its acceptance. */
    static void runShareGroup(Workload workload) throws Exception {
        Thread producer = workload.start(() -> produce(workload));
        var settings = settings(workload);
        settings.put("group.id", workload.name);
        settings.put("share.acknowledgement.mode", "explicit");
        settings.put("share.acquire.mode", "record_limit");
        settings.put("max.poll.records", Workload.PREFETCH);
        Set<String> settled = new HashSet<>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(workload.name));
            while (!workload.isClosed()) {
                var records = consumer.poll(POLL);
                for (var record : records) {
                    if (settled.contains(record.value())) {
                        throw new IllegalStateException("record " + record.value() + " was delivered after its acceptance");
                    }
                    workload.process(record.value());
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                }
                consumer.commitSync().forEach((partition, error) -> error.ifPresentOrElse(workload::tolerate,
                    () -> records.records(partition.topicPartition()).forEach(record -> settled.add(record.value()))));
            }
        }
        producer.join();
    }

    private static void produce(Workload workload) throws Exception {
        try (var producer = new KafkaProducer<>(settings(workload), new StringSerializer(), new StringSerializer())) {
            workload.produce(number -> {
                producer.send(new ProducerRecord<>(workload.name, number % PARTITIONS, null, String.valueOf(number))).get();
                return true;
            });
        }
    }

    private static Map<String, Object> settings(Workload workload) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", workload.addresses);
        if (workload.secure) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("sasl.mechanism", "SCRAM-SHA-512");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required "
                + "username=\"%s\" password=\"%s\";".formatted(Workload.USER, Workload.PASSWORD));
        }
        return settings;
    }
}

// The torture test's driver for Kafka's Java client. tests/torture/kafka_verifier.h defines its arguments and I/O.
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Driver {
    static final Duration COMMIT_INTERVAL = Duration.ofMillis(100);

    static void reportError(String what, Throwable error) {
        System.out.println("error " + what + ": " + error.toString().replace('\n', ' '));
    }

    static long recordNumber(ConsumerRecord<String, String> record) {
        Header header = record.headers().lastHeader("n");
        boolean valid = header != null && header.value() != null && header.value().length == Long.BYTES;
        return valid ? ByteBuffer.wrap(header.value()).getLong() : -1;
    }

    // Reports the records of one commit interval, and moves the positions past them.
    static void receive(Consumer<String, String> consumer, Map<TopicPartition, OffsetAndMetadata> positions) {
        for (long end = System.nanoTime() + COMMIT_INTERVAL.toNanos(); System.nanoTime() < end;) {
            ConsumerRecords<String, String> records = consumer.poll(COMMIT_INTERVAL);
            StringBuilder lines = new StringBuilder(); // A write for each line would slow a consumer that is behind.
            for (ConsumerRecord<String, String> r : records)
                lines.append("record " + r.partition() + " " + r.offset() + " " + recordNumber(r) + " " + r.key() + " " + r.value() + "\n");
            System.out.print(lines);
            positions.putAll(records.nextOffsets());
        }
    }

    // Clears the positions if the commit succeeds. Applications are expected to survive the exceptions caught here.
    static void commit(Consumer<String, String> consumer, Map<TopicPartition, OffsetAndMetadata> positions) {
        try {
            consumer.commitSync(positions);
            positions.forEach((p, position) -> System.out.println("commit " + p.partition() + " " + position.offset()));
            positions.clear();
        } catch (CommitFailedException | RebalanceInProgressException | RetriableException e) {
            System.err.println("commit: " + e);
        }
    }

    static Map<String, Object> connectionSettings(String[] arguments) throws IOException {
        if (arguments.length == 3)
            return Map.of("bootstrap.servers", arguments[0]);
        String login = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";";
        return Map.of(
            "bootstrap.servers", arguments[0], "security.protocol", "SASL_SSL", "ssl.truststore.type", "PEM",
            "ssl.truststore.location", arguments[3], "sasl.mechanism", "SCRAM-SHA-512",
            "sasl.jaas.config", String.format(login, arguments[4], Files.readString(Path.of(arguments[5])).strip()));
    }

    // By default, the client waits for a frozen node for half a minute.
    static Map<String, Object> withTimeouts(Map<String, Object> connection) {
        Map<String, Object> settings = new HashMap<>(connection);
        String timeoutMs = System.getenv("TORTURE_KAFKA_TIMEOUT_MS");
        if (timeoutMs != null)
            settings.putAll(Map.of("request.timeout.ms", timeoutMs, "socket.connection.setup.timeout.ms", timeoutMs,
                "metadata.max.age.ms", timeoutMs));
        return settings;
    }

    static void consume(Map<String, Object> connection, String topic, String group) {
        Map<String, Object> settings = withTimeouts(connection);
        settings.putAll(Map.of("group.id", group, "enable.auto.commit", false, "auto.offset.reset", "earliest"));
        Consumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
        consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

            // The consumer restarts at the committed offsets, so the next commit must not be ahead of them.
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                positions.keySet().removeAll(partitions);
            }
        });
        while (true) {
            receive(consumer, positions);
            commit(consumer, positions);
        }
    }

    static void produce(Map<String, Object> connection, String topic) throws IOException {
        Map<String, Object> settings = withTimeouts(connection);
        settings.put("enable.idempotence", true);
        Producer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] fields = line.split(" ", 3);
            long number = Long.parseLong(fields[0]);
            ProducerRecord<String, String> record = new ProducerRecord<>(topic, fields[1], fields[2]);
            record.headers().add("n", ByteBuffer.allocate(Long.BYTES).putLong(number).array());
            producer.send(record, (stored, error) -> {
                if (error != null)
                    reportError("delivery of record " + number, error);
                else
                    System.out.println("ack " + stored.partition() + " " + stored.offset() + " " + number);
            });
        }
    }

    public static void main(String[] arguments) throws IOException {
        System.setProperty("org.slf4j.simpleLogger.showDateTime", "true");
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            reportError(thread.getName(), error);
            System.exit(1);
        });
        // A failed test leaves no cluster, so each send would block for a minute before the end of the input is read.
        ProcessHandle.current().parent().ifPresent(test -> test.onExit().thenRun(() -> Runtime.getRuntime().halt(1)));
        Map<String, Object> connection = connectionSettings(arguments);
        new Thread(() -> consume(connection, arguments[1], arguments[2]), "consumer").start();
        produce(connection, arguments[1]);
        System.exit(0);
    }
}

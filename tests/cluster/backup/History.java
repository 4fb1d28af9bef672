// The command "read" of history.py, for Kafka's Java client.
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class History {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP"),
            "isolation.level", "read_committed", "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer());
             var out = new PrintWriter(System.out)) {
            var partitions = consumer.partitionsFor("history").stream().map(p -> new TopicPartition(p.topic(), p.partition())).toList();
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            var ends = new HashMap<>(consumer.endOffsets(partitions));
            while (!ends.isEmpty()) {
                for (var r : consumer.poll(Duration.ofMillis(100))) {
                    CRC32 crc = new CRC32();
                    crc.update(r.value());
                    out.println(r.partition() + " " + r.offset() + " " + r.timestamp() + " " + r.key() + " " + crc.getValue());
                }
                for (var partition : partitions)
                    if (ends.containsKey(partition) && consumer.position(partition) >= ends.get(partition)) {
                        ends.remove(partition);
                        out.println("end " + partition.partition());
                        out.flush();
                    }
            }
        }
    }
}

import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends the lines of the input through an idempotent producer, and prints "ok" or the error for each. */
public class Contracts {
    public static void main(String[] args) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "enable.idempotence", true, "batch.size", 200,
                                            "retry.backoff.ms", 10);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            List<Future<RecordMetadata>> results = new ArrayList<>();
            for (Scanner lines = new Scanner(System.in); lines.hasNextLine();)
                results.add(producer.send(new ProducerRecord<>(args[1], lines.nextLine())));
            for (var result : results) {
                try {
                    result.get();
                    System.out.println("ok");
                } catch (ExecutionException e) {
                    System.out.println(e.getCause());
                }
            }
        }
    }
}

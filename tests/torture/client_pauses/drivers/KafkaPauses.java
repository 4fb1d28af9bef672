import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's Java client. See ../clients.py. */
public class KafkaPauses {
    static final int LANES = 3, PACE_MS = 200;

    static void consume(String servers, String name) {
        var consumer = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", servers, "group.id", name),
                                           new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true) {
            consumer.poll(Duration.ofSeconds(1)).forEach(r -> System.out.println("received " + r.partition() + " " + r.value()));
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        String servers = arguments[0], name = arguments[1];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        new Thread(() -> consume(servers, name)).start();
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer());
        for (int number = 0; ; number++) {
            for (int lane = 0; lane < LANES; lane++) {
                String success = "sent " + lane + " " + number;
                producer.send(new ProducerRecord<>(name, lane, null, "" + number),
                              (metadata, error) -> System.out.println(error == null ? success : "failed " + error));
            }
            Thread.sleep(PACE_MS);
        }
    }
}

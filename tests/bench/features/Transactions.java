/* The client of transactions.py for Java, with its default settings. On Linux, nanoTime reads CLOCK_MONOTONIC. */
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Transactions {
    public static void main(String[] args) {
        String name = args[1];
        int partitions = Integer.parseInt(args[2]), records = Integer.parseInt(args[3]);
        byte[] value = new byte[Integer.parseInt(args[4])];
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "transactional.id", name);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
        while (!System.out.checkError()) {
            long begin = System.nanoTime();
            producer.beginTransaction();
            try {
                for (int i = 0; i < records; i++) {
                    producer.send(new ProducerRecord<>(name, i % partitions, null, value));
                }
                producer.commitTransaction();
                System.out.println(begin + " " + System.nanoTime());
            } catch (KafkaException e) {
                e.printStackTrace();
                producer.abortTransaction(); // Throws if the error is fatal.
            }
        }
    }
}

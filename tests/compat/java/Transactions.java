// The commands that ../transactions.py defines, for Kafka's Java client.
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;

public class Transactions {
    static void transact(Producer<String, String> producer) {
        System.out.println("result ok");
        for (Scanner in = new Scanner(System.in); in.hasNext();) {
            try {
                switch (in.next()) {
                case "begin" -> producer.beginTransaction();
                case "send" -> producer.send(new ProducerRecord<>(in.next(), in.nextInt(), null, in.next())).get();
                case "commit" -> producer.commitTransaction();
                default -> producer.abortTransaction();
                }
                System.out.println("result ok");
            } catch (Exception e) {
                System.out.println("result " + e);
            }
        }
    }

    static void copy(Producer<String, String> producer, String group, String input, String output) {
        Consumer<String, String> consumer = new KafkaConsumer<>(Client.settings("group.id", group, "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "isolation.level", "read_committed", "session.timeout.ms", 6000, "heartbeat.interval.ms", 500));
        consumer.subscribe(List.of(input));
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
            if (records.isEmpty())
                continue;
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            producer.beginTransaction();
            for (ConsumerRecord<String, String> r : records) {
                producer.send(new ProducerRecord<>(output, r.partition(), null, r.value()));
                offsets.put(new TopicPartition(input, r.partition()), new OffsetAndMetadata(r.offset() + 1));
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            producer.commitTransaction();
            System.out.println("copied");
        }
    }

    public static void main(String[] arguments) {
        Producer<String, String> producer = new KafkaProducer<>(Client.settings("transactional.id", arguments[1]));
        producer.initTransactions();
        if (arguments[0].equals("transact"))
            transact(producer);
        else
            copy(producer, arguments[1], arguments[2], arguments[3]);
    }
}

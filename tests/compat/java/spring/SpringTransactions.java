// The commands that ../../transactions.py defines, with spring-kafka's transaction manager and listener container.
import java.util.*;
import org.apache.kafka.common.serialization.*;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.*;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.transaction.TransactionStatus;

public class SpringTransactions {
    static final String BOOTSTRAP = System.getenv("KAFKA_BOOTSTRAP");

    static void transact(KafkaTemplate<String, String> template, KafkaTransactionManager<String, String> manager) {
        TransactionStatus transaction = null;
        System.out.println("result ok");
        for (Scanner in = new Scanner(System.in); in.hasNext();) {
            try {
                switch (in.next()) {
                case "begin" -> transaction = manager.getTransaction(null);
                case "send" -> template.send(in.next(), in.nextInt(), null, in.next()).get();
                case "commit" -> manager.commit(transaction);
                default -> manager.rollback(transaction);
                }
                System.out.println("result ok");
            } catch (Exception e) {
                System.out.println("result " + e);
            }
        }
    }

    static void copy(KafkaTemplate<String, String> template, KafkaTransactionManager<String, String> manager, String group,
                     String input, String output) {
        var consumers = new DefaultKafkaConsumerFactory<>(Map.of("bootstrap.servers", BOOTSTRAP, "group.id", group,
            "auto.offset.reset", "earliest", "isolation.level", "read_committed", "session.timeout.ms", 6000,
            "heartbeat.interval.ms", 500), new StringDeserializer(), new StringDeserializer());
        ContainerProperties properties = new ContainerProperties(input);
        properties.setKafkaAwareTransactionManager(manager);
        properties.setMessageListener((BatchMessageListener<String, String>) records -> {
            records.forEach(r -> template.send(output, r.partition(), null, r.value()));
            System.out.println("copied"); // The container commits before it calls the listener again.
        });
        new KafkaMessageListenerContainer<>(consumers, properties).start();
    }

    public static void main(String[] arguments) {
        ((ch.qos.logback.classic.Logger) org.slf4j.LoggerFactory.getLogger("ROOT")).setLevel(ch.qos.logback.classic.Level.ERROR);
        var producers = new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", BOOTSTRAP), new StringSerializer(),
            new StringSerializer());
        producers.setTransactionIdPrefix(arguments[1].replaceFirst("0$", ""));
        producers.createProducer().close(); // Initializes the producer, and returns it to the factory's cache.
        var template = new KafkaTemplate<>(producers);
        var manager = new KafkaTransactionManager<>(producers);
        if (arguments[0].equals("transact"))
            transact(template, manager);
        else
            copy(template, manager, arguments[1], arguments[2], arguments[3]);
    }
}

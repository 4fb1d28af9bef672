// A Kafka Streams application with three kinds of state: java Analytics PROPERTIES_FILE. streams.py has its model.
import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;

public class Analytics {
    static final Duration WINDOW = Duration.ofSeconds(10);
    // Longer than any test, so that the results do not depend on the order in which partitions are read.
    static final Duration LONG = Duration.ofHours(2);

    static void countWords(StreamsBuilder builder) {
        builder.<String, String>stream("lines")
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(count -> count.toString())
            .to("word-counts");
    }

    static void sumPayments(StreamsBuilder builder) {
        builder.<String, String>stream("payments")
            .groupByKey()
            .windowedBy(TimeWindows.ofSizeAndGrace(WINDOW, LONG))
            .reduce((sum, amount) -> String.valueOf(Long.parseLong(sum) + Long.parseLong(amount)), Materialized.as("sums"))
            .toStream()
            .map((account, sum) -> KeyValue.pair(account.key() + "@" + account.window().start(), sum))
            .to("payment-sums");
    }

    static void joinShipments(StreamsBuilder builder) {
        builder.<String, String>stream("orders")
            .join(builder.<String, String>stream("shipments"), (order, shipment) -> order + "+" + shipment,
                  JoinWindows.ofTimeDifferenceAndGrace(LONG, LONG))
            .to("shipped-orders");
    }

    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        try (FileReader file = new FileReader(arguments[0])) {
            properties.load(file);
        }
        properties.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        properties.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        countWords(builder);
        sumPayments(builder);
        joinShipments(builder);
        // The process exits after an error that Streams treats as fatal, which fails the test.
        new KafkaStreams(builder.build(), properties).start();
    }
}

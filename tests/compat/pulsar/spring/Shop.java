package shop;

import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.pulsar.client.api.*;
import org.apache.pulsar.common.schema.SchemaType;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.pulsar.annotation.PulsarListener;
import org.springframework.pulsar.annotation.PulsarReader;
import org.springframework.pulsar.core.PulsarTemplate;

/** A service with Spring for Apache Pulsar. Its only setting for the broker is the URL. */
@SpringBootApplication(proxyBeanMethods = false)
public class Shop {
    public record Order(String item, int count) {}

    static final String TOPICS = System.getenv("COMPAT_TOPICS");
    static final Map<String, BlockingQueue<Object>> received = new ConcurrentHashMap<>();
    static final AtomicInteger attempts = new AtomicInteger();

    static BlockingQueue<Object> of(String feature) {
        return received.computeIfAbsent(feature, f -> new LinkedBlockingQueue<>());
    }

    @PulsarListener(topics = "${COMPAT_TOPICS}json", subscriptionName = "billing", schemaType = SchemaType.JSON)
    void bill(Order order) {
        of("json").add(order);
    }

    @PulsarListener(topics = "${COMPAT_TOPICS}partitions", subscriptionName = "stock", subscriptionType = SubscriptionType.Key_Shared,
                    concurrency = "2", schemaType = SchemaType.STRING)
    void count(String value) {
        of("partitions").add(value);
    }

    @PulsarListener(topics = "${COMPAT_TOPICS}batches", subscriptionName = "statistics", batch = true, schemaType = SchemaType.STRING)
    void sum(List<String> values) {
        of("batches").addAll(values);
    }

    @Bean
    static DeadLetterPolicy policy() {
        return DeadLetterPolicy.builder().maxRedeliverCount(2).deadLetterTopic(TOPICS + "dead").build();
    }

    @PulsarListener(topics = "${COMPAT_TOPICS}dead_letters", subscriptionName = "payments", subscriptionType = SubscriptionType.Shared,
                    deadLetterPolicy = "policy", properties = "negativeAckRedeliveryDelayMicros=100000")
    void pay(String value) {
        throw new IllegalStateException("attempt " + attempts.incrementAndGet());
    }

    @PulsarListener(topics = "${COMPAT_TOPICS}dead", subscriptionName = "operator")
    void review(String value) {
        of("dead_letters").add(value + " after " + attempts.get());
    }

    @PulsarReader(topics = "${COMPAT_TOPICS}readers", startMessageId = "earliest")
    void audit(String value) {
        of("readers").add(value);
    }

    static void expect(String feature, List<?> expected) throws Exception {
        List<Object> actual = new ArrayList<>();
        long timeout = Long.parseLong(System.getenv("COMPAT_TIMEOUT_S"));
        for (Object value; actual.size() < expected.size() && (value = of(feature).poll(timeout, TimeUnit.SECONDS)) != null;)
            actual.add(value);
        System.out.println(actual.containsAll(expected) ? "pass " + feature : "fail " + feature + " received " + actual);
    }

    @SuppressWarnings("unchecked")
    public static void main(String[] arguments) throws Exception {
        var context = SpringApplication.run(Shop.class, "--spring.pulsar.client.service-url=" + System.getenv("PULSAR_URL"),
                                            "--spring.pulsar.consumer.subscription.initial-position=earliest",
                                            "--spring.main.banner-mode=off", "--logging.level.root=off");
        PulsarTemplate<Object> template = context.getBean(PulsarTemplate.class);
        Order order = new Order("lamp", 2);
        template.send(TOPICS + "json", order, (Schema<Object>) (Schema<?>) Schema.JSON(Order.class));
        template.send(TOPICS + "dead_letters", "poison");
        List<String> values = java.util.stream.IntStream.range(0, 100).mapToObj(String::valueOf).toList();
        for (String feature : List.of("partitions", "batches", "readers")) {
            for (String value : values)
                template.newMessage(value).withTopic(TOPICS + feature).withMessageCustomizer(m -> m.key(value)).sendAsync();
            expect(feature, values);
        }
        expect("json", List.of(order));
        expect("dead_letters", List.of("poison after 3"));
        System.exit(SpringApplication.exit(context));
    }
}

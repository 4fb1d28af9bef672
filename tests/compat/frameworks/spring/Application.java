import com.rabbitmq.client.Channel;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import org.springframework.amqp.ImmediateAcknowledgeAmqpException;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.support.AmqpHeaders;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.support.Acknowledgment;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;
import tools.jackson.databind.json.JsonMapper;

/** A service on Spring Cloud Stream. application.yaml binds its handlers, and ../driver.py defines its commands. */
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
public class Application {
    public record Order(String id, String key, int failures) {}

    static final Map<String, Integer> attempts = new ConcurrentHashMap<>();
    static volatile ConfigurableApplicationContext context;

    /** Reports a delivery, and returns whether this attempt must fail. */
    static boolean receive(String handler, Order order, Map<String, Object> headers) {
        Map<String, Object> shown = new HashMap<>();
        headers.forEach((name, value) -> shown.put(name, value instanceof byte[] bytes ? new String(bytes, StandardCharsets.ISO_8859_1)
                                                         : name.equals("x-death") || value instanceof Number ? value : String.valueOf(value)));
        System.out.println("received " + JsonMapper.shared().writeValueAsString(Map.of("handler", handler, "id", order.id(), "headers", shown)));
        return attempts.merge(handler + " " + order.id(), 1, Integer::sum) <= order.failures();
    }

    static Consumer<Message<Order>> recording(String handler) {
        return message -> receive(handler, message.getPayload(), message.getHeaders());
    }

    static Consumer<Message<Order>> failing(String handler) {
        return message -> {
            if (receive(handler, message.getPayload(), message.getHeaders())) {
                throw new IllegalStateException("declined");
            }
        };
    }

    @Bean Consumer<Message<Order>> billing1() { return recording("billing1"); }
    @Bean Consumer<Message<Order>> billing2() { return recording("billing2"); }
    @Bean Consumer<Message<Order>> shipping() { return recording("shipping"); }
    @Bean Consumer<Message<Order>> anonymous() { return recording("anonymous"); }
    @Bean Consumer<Message<Order>> accounts() { return recording("accounts"); }
    @Bean Consumer<Message<Order>> ledger() { return recording("ledger"); }
    @Bean Consumer<Message<Order>> dead() { return recording("dead"); }
    @Bean Consumer<Message<Order>> payments() { return failing("payments"); }
    @Bean Consumer<Message<Order>> republished() { return failing("republished"); }
    @Bean Consumer<Message<Order>> limited() { return failing("limited"); }

    /** Gives up when the broker has counted three rejections. */
    @Bean
    Consumer<Message<Order>> cycle() {
        return message -> {
            if (receive("cycle", message.getPayload(), message.getHeaders())) {
                boolean isLast = message.getHeaders().get("x-death") instanceof List<?> deaths && ((Map<?, ?>) deaths.get(0)).get("count").equals(3L);
                throw isLast ? new ImmediateAcknowledgeAmqpException("gave up") : new IllegalStateException("declined");
            }
        };
    }

    @Bean
    Consumer<List<Order>> batches() {
        return orders -> {
            LockSupport.parkNanos(Duration.ofMillis(200).toNanos()); // The next batch forms meanwhile.
            if (orders.stream().filter(order -> receive("batches", order, Map.of("batch", orders.get(0).id()))).count() > 0) {
                throw new IllegalStateException("declined");
            }
        };
    }

    /** Sends before it fails, so only the rollback keeps the message from the ledger. */
    @Bean
    Consumer<Message<Order>> transfers(StreamBridge bridge) {
        return message -> {
            bridge.send("toLedger-out-0", message.getPayload());
            failing("transfers").accept(message);
        };
    }

    @Bean
    Consumer<Message<Order>> manual() {
        return message -> {
            var headers = message.getHeaders();
            boolean fails = receive("manual", message.getPayload(), headers);
            if (headers.get(KafkaHeaders.ACKNOWLEDGMENT) instanceof Acknowledgment acknowledgment) {
                if (fails) {
                    acknowledgment.nack(Duration.ofMillis(100));
                } else {
                    acknowledgment.acknowledge();
                }
                return;
            }
            try {
                Channel channel = headers.get(AmqpHeaders.CHANNEL, Channel.class);
                long tag = headers.get(AmqpHeaders.DELIVERY_TAG, Long.class);
                if (fails) {
                    channel.basicNack(tag, false, true);
                } else {
                    channel.basicAck(tag, false);
                }
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        };
    }

    /** Returns when the broker has confirmed the message. Kafka's bindings wait by themselves. */
    static void send(String destination, Order order) throws Exception {
        var message = MessageBuilder.withPayload(order).setHeader("key", order.key()).setHeader("trace", "trace-" + order.id());
        var correlation = new CorrelationData();
        boolean isAmqp = context.getEnvironment().matchesProfiles("amqp");
        if (isAmqp) {
            message.setHeader(AmqpHeaders.PUBLISH_CONFIRM_CORRELATION, correlation);
        }
        String binding = "to" + Character.toUpperCase(destination.charAt(0)) + destination.substring(1) + "-out-0";
        if (!context.getBean(StreamBridge.class).send(binding, message.build()) || isAmqp && !correlation.getFuture().get(60, TimeUnit.SECONDS).ack()) {
            throw new IOException("not confirmed");
        }
    }

    static void run(String[] words) throws Exception {
        switch (words[1]) {
            case "start" -> context = new SpringApplicationBuilder(Application.class).profiles(words[2]).properties("addresses=" + words[3]).run();
            case "stop" -> context.close();
            case "send" -> {
                for (int i = 5; i < words.length; i++) {
                    send(words[2], new Order(words[i], words[3], Integer.parseInt(words[4])));
                }
            }
            default -> throw new IllegalArgumentException("unknown command " + words[1]);
        }
    }

    public static void main(String[] arguments) {
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" ")).forEach(words -> threads.execute(() -> {
            try {
                run(words);
                System.out.println(words[0] + " ok");
            } catch (Exception e) {
                System.out.println(words[0] + " error " + (e + ": " + e.getCause()).replace('\n', ' '));
            }
        }));
        System.exit(0);
    }
}

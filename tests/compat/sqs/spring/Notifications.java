package notifications;

import io.awspring.cloud.sns.core.SnsNotification;
import io.awspring.cloud.sns.core.SnsTemplate;
import io.awspring.cloud.sqs.annotation.SnsNotificationMessage;
import io.awspring.cloud.sqs.annotation.SqsListener;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.handler.annotation.Header;
import software.amazon.awssdk.services.sns.SnsClient;
import tools.jackson.databind.json.JsonMapper;

/** Sends through an SnsTemplate to two listeners, with Spring Cloud AWS's defaults. Those create the queues. */
@SpringBootApplication
public class Notifications {
    public record Order(String item, int count) {}

    static final BlockingQueue<String> received = new LinkedBlockingQueue<>();

    /** Without this bean, which a web application has anyway, Spring ignores SnsNotificationMessage. */
    @Bean
    JsonMapper mapper() {
        return new JsonMapper();
    }

    @SqsListener("spring-wrapped")
    void onWrapped(@SnsNotificationMessage Order order) {
        received.add("wrapped " + order.item());
    }

    @SqsListener("spring-raw")
    void onRaw(Order order, @Header("region") String region) {
        received.add("raw " + order.item() + " " + region);
    }

    static void subscribe(SnsClient sns, String queue, Map<String, String> attributes) {
        String topic = sns.createTopic(r -> r.name("spring-orders")).topicArn();
        sns.subscribe(r -> r.topicArn(topic).protocol("sqs").endpoint("arn:aws:sqs:eu-west-1:000000000000:" + queue).attributes(attributes));
    }

    static String next() throws InterruptedException {
        return String.valueOf(received.poll(60, TimeUnit.SECONDS));
    }

    public static void main(String[] arguments) throws InterruptedException {
        try {
            ConfigurableApplicationContext context = SpringApplication.run(Notifications.class, arguments);
            subscribe(context.getBean(SnsClient.class), "spring-wrapped", Map.of());
            subscribe(context.getBean(SnsClient.class), "spring-raw", Map.of("RawMessageDelivery", "true", "FilterPolicy", "{\"region\": [\"eu\"]}"));
            SnsTemplate template = context.getBean(SnsTemplate.class);
            for (String region : new String[] {"us", "eu"})
                template.sendNotification("spring-orders", SnsNotification.builder(new Order("lamp-" + region, 2)).header("region", region).subject("order").build());
            Set<String> all = new java.util.HashSet<>(java.util.List.of(next(), next(), next()));
            System.out.println(all.equals(Set.of("wrapped lamp-us", "wrapped lamp-eu", "raw lamp-eu eu")) ? "received all" : "received " + all);
        } catch (RuntimeException e) {
            e.printStackTrace();
        }
        Runtime.getRuntime().halt(0); // An orderly stop would wait for the long polls.
    }
}

// A typical Spring Boot service that uses Spring AMQP. Its configuration is the broker's address and a retry policy.
// It checks these features:
//
//     registration   users register, and a listener sends each one a welcome mail
//     retries        a mail that fails twice is retried until it is sent
//     dead-letter    a mail that always fails reaches the dead-letter queue, with its history in x-death
//     request-reply  convertSendAndReceive gets the return value of a listener
package users;

import java.util.*;
import java.util.concurrent.*;
import java.util.function.BooleanSupplier;
import org.springframework.amqp.core.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.support.converter.JacksonJsonMessageConverter;
import org.springframework.amqp.support.converter.MessageConverter;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.stereotype.Service;

@SpringBootApplication
public class Users {
    public record Email(String to, String subject) {}

    static final int TIMEOUT_MS = 60000;

    @Bean
    MessageConverter json() {
        return new JacksonJsonMessageConverter("users");
    }

    @Bean
    Declarables topology() {
        TopicExchange exchange = new TopicExchange("email-exchange");
        Queue welcome = QueueBuilder.durable("email-welcome-queue").deadLetterExchange("email-exchange")
            .deadLetterRoutingKey("email.dead").build();
        Queue dead = new Queue("email-dead-queue"), count = new Queue("email-count-queue");
        return new Declarables(exchange, welcome, dead, count, BindingBuilder.bind(welcome).to(exchange).with("email.welcome"),
                               BindingBuilder.bind(dead).to(exchange).with("email.dead"),
                               BindingBuilder.bind(count).to(exchange).with("email.count"));
    }

    @Service
    public static class UserService {
        final RabbitTemplate rabbitTemplate;

        UserService(RabbitTemplate rabbitTemplate) {
            this.rabbitTemplate = rabbitTemplate;
        }

        void register(String address) {
            Email email = new Email(address, "Welcome");
            rabbitTemplate.convertAndSend("email-exchange", "email.welcome", email);
        }
    }

    @Service
    public static class Mailer {
        final Map<String, Integer> attempts = new ConcurrentHashMap<>();
        final Set<String> sent = ConcurrentHashMap.newKeySet();
        final Map<String, Map<String, ?>> deaths = new ConcurrentHashMap<>();

        @RabbitListener(queues = "email-welcome-queue")
        void send(Email email) {
            int attempt = attempts.merge(email.to(), 1, Integer::sum);
            if (email.to().endsWith("@invalid") || (email.to().endsWith("@busy.example") && attempt <= 2)) {
                throw new IllegalStateException("the mail server rejected " + email.to());
            }
            sent.add(email.to());
        }

        @RabbitListener(queues = "email-dead-queue")
        void giveUp(Email email, @Header("x-death") List<Map<String, ?>> history) {
            deaths.put(email.to(), history.get(0));
        }

        @RabbitListener(queues = "email-count-queue")
        String countAttempts(String address) {
            return address + ": " + attempts.getOrDefault(address, 0);
        }
    }

    static boolean eventually(BooleanSupplier condition) throws InterruptedException {
        for (long end = System.currentTimeMillis() + TIMEOUT_MS; System.currentTimeMillis() < end; Thread.sleep(20)) {
            if (condition.getAsBoolean()) return true;
        }
        return false;
    }

    static void report(String feature, boolean isGood, Object state) {
        System.out.println(isGood ? "pass " + feature : "fail " + feature + " " + state);
    }

    public static void main(String[] arguments) throws Exception {
        try (ConfigurableApplicationContext context = SpringApplication.run(Users.class,
                "--spring.rabbitmq.addresses=" + System.getenv("AMQP_URL"), "--spring.rabbitmq.listener.simple.retry.enabled=true",
                "--spring.rabbitmq.listener.simple.retry.max-retries=2", "--spring.rabbitmq.listener.simple.retry.initial-interval=50ms",
                "--spring.rabbitmq.template.reply-timeout=" + TIMEOUT_MS)) {
            UserService users = context.getBean(UserService.class);
            Mailer mailer = context.getBean(Mailer.class);

            Set<String> addresses = new HashSet<>();
            for (int i = 0; i < 500; i++) addresses.add("user" + i + "@example.com");
            addresses.forEach(users::register);
            report("registration", eventually(() -> mailer.sent.equals(addresses)) && mailer.attempts.values().stream().allMatch(n -> n == 1),
                   mailer.sent.size() + " mails");

            String busy = "ada@busy.example", invalid = "bob@invalid";
            users.register(invalid);
            users.register(busy);
            report("retries", eventually(() -> mailer.sent.contains(busy)) && mailer.attempts.get(busy) == 3, mailer.attempts.get(busy));

            Map<String, Object> death = Map.of("queue", "email-welcome-queue", "reason", "rejected", "count", 1L,
                                               "exchange", "email-exchange", "routing-keys", List.of("email.welcome"));
            report("dead-letter", eventually(() -> mailer.deaths.containsKey(invalid))
                   && mailer.deaths.get(invalid).entrySet().containsAll(death.entrySet()), mailer.deaths);

            Object reply = context.getBean(RabbitTemplate.class).convertSendAndReceive("email-exchange", "email.count", invalid);
            report("request-reply", (invalid + ": 3").equals(reply), reply);
        }
    }
}

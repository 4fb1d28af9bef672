// A Spring Boot application on rabbitmq-jms that uses JmsTemplate and @JmsListener.
import com.rabbitmq.jms.admin.RMQConnectionFactory;
import jakarta.jms.*;
import java.util.*;
import java.util.concurrent.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.messaging.handler.annotation.Header;

@EnableAutoConfiguration
public class SpringJms extends Support {
    static final String PREFIX = System.getenv("COMPAT_PREFIX");
    final BlockingQueue<String> received = new LinkedBlockingQueue<>();
    @Autowired JmsTemplate template;
    @Autowired JmsListenerEndpointRegistry listeners;

    @Bean
    static ConnectionFactory connectionFactory() throws JMSException {
        RMQConnectionFactory factory = new RMQConnectionFactory();
        factory.setUris(List.of(URLS));
        factory.setDeclareReplyToDestination(false);
        factory.setAmqpConnectionFactoryPostProcessor(amqp -> amqp.setAutomaticRecoveryEnabled(false));
        return factory;
    }

    @Bean
    static DefaultJmsListenerContainerFactory durable(ConnectionFactory connections) {
        DefaultJmsListenerContainerFactory factory = new DefaultJmsListenerContainerFactory();
        factory.setConnectionFactory(connections);
        factory.setSubscriptionDurable(true);
        factory.setSessionTransacted(true);
        return factory;
    }

    @JmsListener(destination = "${COMPAT_PREFIX}-orders")
    void order(String text, @Header("JMSXDeliveryCount") int count) {
        received.add(text);
        if (text.equals("flaky") && count == 1) throw new RuntimeException("the first attempt fails");
    }

    @JmsListener(destination = "${COMPAT_PREFIX}-upper")
    String upper(String text) { return text.toUpperCase(); }

    @JmsListener(id = "audit", destination = "${COMPAT_PREFIX}-payments", subscription = "${COMPAT_PREFIX}-audit",
                 selector = "amount > 100", containerFactory = "durable")
    void audit(String text) { received.add(text); }

    String next() throws InterruptedException {
        return Objects.requireNonNull(received.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "no message arrived");
    }

    JmsTemplate newTemplate(boolean transacted) {
        JmsTemplate other = new JmsTemplate(template.getConnectionFactory());
        other.setSessionTransacted(transacted);
        other.setReceiveTimeout(TIMEOUT_MS);
        return other;
    }

    void testQueue() throws Exception {
        template.convertAndSend(PREFIX + "-orders", "a");
        expect(next(), "a");
        template.convertAndSend(PREFIX + "-polled", Map.of("id", 7));
        expect(newTemplate(true).receiveAndConvert(PREFIX + "-polled"), Map.of("id", 7));
    }

    void testTransactions() throws Exception {
        template.convertAndSend(PREFIX + "-orders", "flaky");
        expect(List.of(next(), next()), List.of("flaky", "flaky"));
    }

    void testRequestReply() throws Exception {
        expect(Jms.text(newTemplate(false).sendAndReceive(PREFIX + "-upper", session -> session.createTextMessage("ping"))), "PING");
    }

    void testDurableSelector() throws Exception {
        var audit = (DefaultMessageListenerContainer) listeners.getListenerContainer("audit");
        waitFor(audit::isRegisteredWithDestination, "the subscription");
        audit.shutdown();
        JmsTemplate topics = newTemplate(true);
        topics.setPubSubDomain(true);
        for (int amount : List.of(500, 50, 101)) {
            topics.convertAndSend(PREFIX + "-payments", "" + amount, message -> {
                message.setIntProperty("amount", amount);
                return message;
            });
        }
        audit.initialize();
        audit.start();
        expect(List.of(next(), next()), List.of("500", "101"));
    }

    void testDelay() throws Exception {
        JmsTemplate delayed = newTemplate(true);
        delayed.setDeliveryDelay(500);
        long due = System.currentTimeMillis() + 500;
        delayed.convertAndSend(PREFIX + "-orders", "late");
        expect(List.of(next(), System.currentTimeMillis() >= due), List.of("late", true));
    }

    // The client chooses its node at random, so each node is killed in turn.
    void testKillNode() throws Exception {
        for (int node = 0; node < URLS.length; node++) {
            Set<String> missing = new HashSet<>(Set.of("before " + node, "after " + node));
            template.convertAndSend(PREFIX + "-orders", "before " + node);
            expect(nodes("kill", "" + node).waitFor(), 0);
            template.convertAndSend(PREFIX + "-orders", "after " + node);
            while (!missing.isEmpty()) missing.remove(next());
            expect(nodes("start").waitFor(), 0);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var context = SpringApplication.run(SpringJms.class, "--spring.jms.template.session.transacted=true");
        runFeatures(SpringJms.class, () -> context.getBean(SpringJms.class));
    }
}

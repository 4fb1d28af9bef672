// A Spring Boot service that is configured as in docs/how-to/jms.md, and uses JmsTemplate and @JmsListener.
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
public class SpringService extends Support {
    static final String PREFIX = System.getenv("COMPAT_PREFIX");
    final BlockingQueue<String> received = new LinkedBlockingQueue<>();
    @Autowired JmsTemplate template;
    @Autowired JmsListenerEndpointRegistry listeners;

    @Bean
    static ConnectionFactory connectionFactory() throws Exception {
        return QpidJms.failoverFactory();
    }

    @Bean
    static DefaultJmsListenerContainerFactory subscriptions(ConnectionFactory connections) {
        DefaultJmsListenerContainerFactory factory = new DefaultJmsListenerContainerFactory();
        factory.setConnectionFactory(connections);
        factory.setSubscriptionDurable(true);
        factory.setSubscriptionShared(true);
        factory.setSessionTransacted(true);
        return factory;
    }

    // The template joins the listener's transaction, so a failed attempt sends no invoice.
    @JmsListener(destination = "${COMPAT_PREFIX}-orders", concurrency = "2")
    void order(String text, @Header("JMSXDeliveryCount") int count) {
        template.convertAndSend(PREFIX + "-invoices", text + " " + count);
        if (text.equals("flaky") && count == 1) throw new RuntimeException("the first attempt fails");
    }

    @JmsListener(destination = "${COMPAT_PREFIX}-invoices")
    void invoice(String text) { received.add(text); }

    @JmsListener(destination = "${COMPAT_PREFIX}-upper")
    String upper(String text) { return text.toUpperCase(); }

    @JmsListener(id = "audit", destination = "${COMPAT_PREFIX}-payments", subscription = "${COMPAT_PREFIX}-audit",
                 selector = "amount > 100", containerFactory = "subscriptions")
    void audit(String text) { received.add(text); }

    String next() throws InterruptedException {
        return Objects.requireNonNull(received.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "no message arrived");
    }

    static void send(JmsTemplate template, String destination, int amount) {
        template.convertAndSend(PREFIX + destination, "" + amount, message -> {
            message.setIntProperty("amount", amount);
            return message;
        });
    }

    void testQueue() throws Exception {
        template.convertAndSend(PREFIX + "-orders", "a");
        expect(next(), "a 1");
        template.convertAndSend(PREFIX + "-polled", Map.of("id", 7));
        expect(template.receiveAndConvert(PREFIX + "-polled"), Map.of("id", 7));
    }

    void testTransactions() throws Exception {
        template.convertAndSend(PREFIX + "-orders", "flaky");
        expect(next(), "flaky 2");
    }

    void testRequestReply() throws Exception {
        expect(QpidJms.text(template.sendAndReceive(PREFIX + "-upper", session -> session.createTextMessage("ping"))), "PING");
    }

    void testQueueSelector() throws Exception {
        for (int amount : List.of(1, 2, 3)) send(template, "-amounts", amount);
        expect(template.receiveSelectedAndConvert(PREFIX + "-amounts", "amount = 2"), "2");
        expect(template.browse(PREFIX + "-amounts", (session, browser) -> QpidJms.browse(browser)), List.of("1", "3"));
    }

    void testDurableSelector() throws Exception {
        var audit = (DefaultMessageListenerContainer) listeners.getListenerContainer("audit");
        waitFor(audit::isRegisteredWithDestination, "the subscription");
        audit.shutdown();
        JmsTemplate topics = new JmsTemplate(template.getConnectionFactory());
        topics.setPubSubDomain(true);
        for (int amount : List.of(500, 50, 101)) send(topics, "-payments", amount);
        audit.initialize();
        audit.start();
        expect(List.of(next(), next()), List.of("500", "101"));
    }

    void testDelay() throws Exception {
        JmsTemplate delayed = new JmsTemplate(template.getConnectionFactory());
        delayed.setDeliveryDelay(500);
        long due = System.currentTimeMillis() + 500;
        delayed.convertAndSend(PREFIX + "-orders", "late");
        expect(List.of(next(), System.currentTimeMillis() >= due), List.of("late 1", true));
    }

    public static void main(String[] arguments) throws Exception {
        var context = SpringApplication.run(SpringService.class, "--spring.jms.template.receive-timeout=" + TIMEOUT_MS);
        runFeatures(SpringService.class, () -> context.getBean(SpringService.class));
    }
}

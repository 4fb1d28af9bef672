// Tests the JMS API through rabbitmq-jms. tests/compat/amqp/README.md describes the features.
import com.rabbitmq.jms.admin.RMQConnectionFactory;
import com.rabbitmq.jms.admin.RMQDestination;
import jakarta.jms.*;
import jakarta.jms.Queue;
import java.util.*;
import java.util.concurrent.*;

// An instance is a started connection with a transacted session.
public class Jms extends Support {
    final Connection connection;
    final Session session;
    final MessageProducer producer;

    Jms(int node) throws Exception {
        this(factory(node));
    }

    Jms(ConnectionFactory factory) throws Exception {
        connection = factory.createConnection();
        connection.start();
        session = connection.createSession(true, Session.SESSION_TRANSACTED);
        producer = session.createProducer(null);
    }

    static RMQConnectionFactory factory(int node) throws Exception {
        RMQConnectionFactory factory = new RMQConnectionFactory();
        factory.setUri(URLS[node % URLS.length]);
        if (factory.isSsl()) {
            factory.useSslProtocol(trusting(System.getenv("FLOTILLA_CA_FILE")));
            factory.setHostnameVerification(true);
        }
        factory.setAmqpConnectionFactoryPostProcessor(amqp -> amqp.setAutomaticRecoveryEnabled(false));
        return factory;
    }

    static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(TIMEOUT_MS), "no message arrived");
    }

    static String text(Message message) throws JMSException { return message.getBody(String.class); }

    static void expectDelivery(Message message, String text, int count) throws JMSException {
        expect(List.of(text(message), message.getJMSRedelivered(), message.getIntProperty("JMSXDeliveryCount")),
               List.of(text, count > 1, count));
    }

    static void expectOnly(MessageConsumer consumer, String... texts) throws JMSException {
        for (String text : texts) expect(text(next(consumer)), text);
        expect(consumer.receiveNoWait(), null);
    }

    static void expectError(String part, Callable<?> action) {
        try {
            action.call();
        } catch (Exception e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                if (cause.toString().contains(part)) return;
            }
            throw new AssertionError("no " + part, e);
        }
        throw new AssertionError("no error");
    }

    Queue queue() throws JMSException { return session.createQueue(newName()); }
    Topic topic() throws JMSException { return session.createTopic(newName()); }
    Session automatic() throws JMSException { return connection.createSession(false, Session.AUTO_ACKNOWLEDGE); }
    MessageConsumer consumer(Destination source) throws JMSException { return automatic().createConsumer(source); }

    // Commits one message for each text. Selectors find the text in the property `name`.
    void send(Destination target, String... texts) throws JMSException {
        for (String text : texts) {
            Message message = session.createTextMessage(text);
            message.setStringProperty("name", text);
            message.setIntProperty("letters", text.length());
            message.setDoubleProperty("half", text.length() / 2.0);
            if (text.equals("red")) message.setBooleanProperty("urgent", true);
            producer.send(target, message);
        }
        session.commit();
    }

    void testQueue() throws Exception {
        Queue queue = queue();
        send(queue, "a", "b");
        MessageConsumer consumer = new Jms(1).consumer(queue);
        expectOnly(consumer, "a", "b");
        BlockingQueue<Message> received = new LinkedBlockingQueue<>();
        consumer.setMessageListener(received::add);
        CompletableFuture<Message> confirmed = new CompletableFuture<>();
        automatic().createProducer(queue).send(session.createTextMessage("c"), new CompletionListener() {
            public void onCompletion(Message message) { confirmed.complete(message); }
            public void onException(Message message, Exception e) { confirmed.completeExceptionally(e); }
        });
        confirmed.get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
        expectDelivery(received.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "c", 1);
    }

    void testTopic() throws Exception {
        for (Topic topic : List.of(topic(), session.createTemporaryTopic())) {
            send(topic, "early");
            List<MessageConsumer> subscribers = List.of(consumer(topic), new Jms(1).consumer(topic));
            send(topic, "a", "b");
            for (MessageConsumer subscriber : subscribers) expectOnly(subscriber, "a", "b");
        }
    }

    void testDurable() throws Exception {
        Topic topic = topic();
        String name = newName();
        Jms first = new Jms(1);
        first.session.createDurableSubscriber(topic, name);
        first.connection.close();
        send(topic, "a", "b", "dropped");
        Session second = new Jms(2).automatic();
        try (MessageConsumer one = second.createSharedDurableConsumer(topic, name);
             MessageConsumer other = automatic().createSharedDurableConsumer(topic, name)) {
            expect(List.of(text(next(one)), text(next(other))), List.of("a", "b"));
        }
        second.unsubscribe(name);
        send(topic, "missed");
        MessageConsumer again = second.createDurableSubscriber(topic, name);
        send(topic, "c");
        expectOnly(again, "c");
    }

    void testSelectors() throws Exception {
        Topic topic = topic();
        Session subscriber = new Jms(1).automatic();
        Map<MessageConsumer, String> wanted = new HashMap<>();
        for (var entry : Map.of("name = 'red' OR letters > 4", "red green", "name LIKE '_r%'", "green",
                                "name NOT IN ('red', 'green')", "blue", "letters * 2 - 1 BETWEEN 5 AND 7", "red blue",
                                "half >= 2.5", "green", "urgent", "red", "urgent IS NULL", "blue green",
                                "NOT (absent = 1) OR letters = 4", "blue",
                                "JMSPriority = 4 AND JMSDeliveryMode = 'PERSISTENT'", "red blue green").entrySet()) {
            wanted.put(subscriber.createConsumer(topic, entry.getKey()), entry.getValue());
        }
        send(topic, "red", "blue", "green");
        for (var entry : wanted.entrySet()) expectOnly(entry.getKey(), entry.getValue().split(" "));
    }

    void testDurableSelector() throws Exception {
        Topic topic = topic();
        String name = newName();
        Jms first = new Jms(1);
        first.session.createDurableSubscriber(topic, name, "name = 'red'", false);
        first.connection.close();
        send(topic, "blue", "red");
        Session second = new Jms(2).automatic();
        try (MessageConsumer same = second.createDurableSubscriber(topic, name, "name = 'red'", false)) {
            send(topic, "red"); // Each connection has added a binding, but one copy arrives.
            expectOnly(same, "red", "red");
        }
        send(topic, "red");
        try (MessageConsumer changed = second.createDurableSubscriber(topic, name, "name = 'blue'", false)) {
            send(topic, "red", "blue");
            expectOnly(changed, "blue");
        }
        // A new connection does not know the previous selector, so the client leaves its binding in place.
        MessageConsumer both = automatic().createDurableSubscriber(topic, name, "name = 'green'", false);
        send(topic, "red", "blue", "green");
        expectOnly(both, "blue", "green");
    }

    void testTransactions() throws Exception {
        Queue in = queue(), out = queue();
        MessageConsumer input = session.createConsumer(in), output = new Jms(1).consumer(out);
        send(in, "a", "b");
        for (int attempt = 1; attempt <= 2; attempt++) {
            session.rollback();
            expectDelivery(next(input), "a", attempt);
            expectDelivery(next(input), "b", attempt);
            producer.send(out, session.createTextMessage("attempt " + attempt));
            expectOnly(output);
        }
        session.commit();
        connection.close();
        expectOnly(output, "attempt 2");
        expectOnly(new Jms(2).consumer(in));
    }

    void testDeliveryLimit() throws Exception {
        Queue dead = queue();
        Queue queue = new RMQDestination(newName(), true, false, Map.of("x-queue-type", "quorum", "x-delivery-limit", 3,
            "x-dead-letter-exchange", "", "x-dead-letter-routing-key", dead.getQueueName()));
        MessageConsumer consumer = session.createConsumer(queue);
        send(queue, "poison");
        for (int attempt = 1; attempt <= 4; attempt++) {
            expectDelivery(next(consumer), "poison", attempt);
            session.rollback();
        }
        expectOnly(consumer);
        expectOnly(consumer(dead), "poison");

        // Without the prefetch limit, each rollback would return the second message too.
        send(queue, "poison", "good");
        RMQConnectionFactory factory = factory(0);
        factory.setChannelsQos(1);
        Session listening = new Jms(factory).session;
        BlockingQueue<Message> received = new LinkedBlockingQueue<>();
        listening.createConsumer(queue).setMessageListener(received::add);
        for (int attempt = 1; attempt <= 4; attempt++) {
            expectDelivery(received.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "poison", attempt);
            listening.rollback();
        }
        expectDelivery(received.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS), "good", 1);
    }

    void testRecover() throws Exception {
        Queue queue = queue();
        send(queue, "a", "b", "c");
        try (Session manual = connection.createSession(false, Session.CLIENT_ACKNOWLEDGE)) {
            MessageConsumer consumer = manual.createConsumer(queue);
            next(consumer).acknowledge();
            expectDelivery(next(consumer), "b", 1);
            manual.recover();
            Message again = next(consumer);
            expectDelivery(again, "b", 2);
            again.acknowledge();
            expectDelivery(next(consumer), "c", 1);
        }
        expectDelivery(next(consumer(queue)), "c", 2);
    }

    void testDelay() throws Exception {
        for (Destination destination : List.of(queue(), topic())) {
            MessageConsumer consumer = new Jms(1).consumer(destination);
            producer.setDeliveryDelay(3_600_000);
            send(destination, "in an hour");
            long due = System.currentTimeMillis() + 500;
            producer.setDeliveryDelay(500);
            send(destination, "soon");
            expectOnly(consumer, "soon");
            expect(System.currentTimeMillis() >= due, true);
        }
    }

    void testRequestReply() throws Exception {
        Queue queue = queue(), temporary = session.createTemporaryQueue();
        MessageConsumer replies = consumer(temporary);
        Message request = session.createTextMessage("ping");
        request.setJMSReplyTo(temporary);
        producer.send(queue, request);
        session.commit();
        RMQConnectionFactory factory = factory(1);
        factory.setDeclareReplyToDestination(false);
        Jms server = new Jms(factory);
        server.send(next(server.session.createConsumer(queue)).getJMSReplyTo(), "pong");
        expectOnly(replies, "pong");
    }

    void testBrowser() throws Exception {
        Queue queue = queue();
        send(queue, "red", "blue", "green");
        for (var entry : Map.of("letters > 0", List.of("red", "blue", "green"), "letters = 4", List.of("blue")).entrySet()) {
            List<String> seen = new ArrayList<>();
            Enumeration<?> messages = session.createBrowser(queue, entry.getKey()).getEnumeration();
            while (messages.hasMoreElements()) seen.add(text((Message) messages.nextElement()));
            expect(seen, entry.getValue());
        }
        expectOnly(consumer(queue), "red", "blue", "green");
    }

    void testTtl() throws Exception {
        Queue dead = queue();
        Queue queue = new RMQDestination(newName(), true, false,
                                         Map.of("x-dead-letter-exchange", "", "x-dead-letter-routing-key", dead.getQueueName()));
        producer.setTimeToLive(50);
        send(queue, "short");
        producer.setTimeToLive(3_600_000);
        send(queue, "long");
        expectOnly(consumer(dead), "short");
        expectOnly(consumer(queue), "long");
    }

    void testPriority() throws Exception {
        Queue queue = new RMQDestination(newName(), true, false, Map.of("x-max-priority", 9));
        for (int priority : List.of(4, 0, 9)) {
            producer.setPriority(priority);
            send(queue, "" + priority);
        }
        expectOnly(consumer(queue), "9", "4", "0");
    }

    void testMessageTypes() throws Exception {
        Queue queue = queue();
        byte[] data = new byte[300_000];
        new Random(1).nextBytes(data);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(data);
        MapMessage map = session.createMapMessage();
        map.setDouble("price", 1.5);
        StreamMessage stream = session.createStreamMessage();
        stream.writeLong(7);
        Message empty = session.createMessage();
        List<Object> values = List.of(true, (byte) -1, (short) -2, 3, 1L << 40, 0.1f, 1e300, "");
        for (int i = 0; i < values.size(); i++) empty.setObjectProperty("p" + i, values.get(i));
        for (Message message : List.of(session.createTextMessage("\u4e16"), bytes, map, stream, session.createObjectMessage(42), empty)) {
            producer.send(queue, message);
        }
        session.commit();
        MessageConsumer consumer = new Jms(1).consumer(queue);
        expect(text(next(consumer)), "\u4e16");
        expect(next(consumer).getBody(byte[].class), data);
        expect(((MapMessage) next(consumer)).getDouble("price"), 1.5);
        expect(((StreamMessage) next(consumer)).readLong(), 7L);
        expect(((ObjectMessage) next(consumer)).getObject(), 42);
        Message received = next(consumer);
        for (int i = 0; i < values.size(); i++) expect(received.getObjectProperty("p" + i), values.get(i));
    }

    void testRejected() throws Exception {
        expectError("UnsupportedOperationException", () -> session.createConsumer(queue(), "a = 1"));
        expectError("UnsupportedOperationException", () -> connection.createConnectionConsumer(queue(), null, null, 1));
        expectError("SelectorException", () -> session.createConsumer(topic(), "a = = 1"));
    }

    // ---- only for Flotilla ----

    // Earlier tests and checkpoints also write, so this test waits for one series of polls without a write.
    void testEmptyPoll() throws Exception {
        long start = ask("written");
        Queue queue = queue();
        send(queue, "a");
        expectOnly(consumer(queue), "a");
        expect(ask("written") > start, true);
        waitFor(() -> {
            long before = ask("written");
            for (int node = 0; node < URLS.length; node++) {
                Jms poller = new Jms(node);
                expect(poller.session.createConsumer(poller.session.createQueue(queue.getQueueName())).receive(300), null);
                poller.session.commit();
                poller.connection.close();
            }
            return ask("written") == before;
        }, "polls that write nothing");
    }

    // Commits numbers before, while and after the node is killed, and adds them to the list.
    void sendDuringKill(Queue queue, int node, List<String> committed) throws Exception {
        Process killer = null;
        for (int after = 0; after < 20; ) {
            send(queue, "" + committed.size());
            committed.add("" + committed.size());
            if (committed.size() == 20) killer = nodes("kill", "" + node % URLS.length);
            if (killer != null && !killer.isAlive()) after++;
        }
        expect(killer.exitValue(), 0);
    }

    void testKillLeader() throws Exception {
        Queue queue = queue();
        send(queue, "held");
        int leader = leaderOf(queue.getQueueName());
        Jms receiver = new Jms(leader + 1), sender = new Jms(leader + 2);
        MessageConsumer consumer = receiver.session.createConsumer(queue);
        expectOnly(consumer, "held");
        List<String> committed = new ArrayList<>();
        sender.sendDuringKill(queue, leader, committed);
        for (String text : committed) expectDelivery(next(consumer), text, 1);
        receiver.session.commit();
        receiver.connection.close();
        expectOnly(sender.consumer(queue));
    }

    void testKillNode() throws Exception {
        Queue queue = queue();
        send(queue, "held");
        int node = leaderOf(queue.getQueueName()) + 1;
        expectOnly(new Jms(node).session.createConsumer(queue), "held");
        List<String> missing = new ArrayList<>(List.of("held"));
        expectError("com.rabbitmq", () -> {
            new Jms(node).sendDuringKill(queue, node, missing);
            return null;
        });
        expect(missing.size() >= 20, true);
        MessageConsumer consumer = new Jms(node + 1).consumer(queue);
        while (!missing.isEmpty()) missing.remove(text(next(consumer)));
    }

    // The user has the grants of secure_flotilla in ../run.
    void testAmqps() throws Exception {
        testQueue();
        testTopic();
        testRequestReply();
        testBrowser();
        testDelay();
        testSelectors();
    }

    void testPassword() throws Exception {
        expectError("ACCESS_REFUSED", () -> factory(0).createConnection(factory(0).getUsername(), "wrong"));
    }

    void testAcls() throws Exception {
        expectError("ACCESS_REFUSED", () -> automatic().createQueue("forbidden"));
        String name = newName();
        automatic().createDurableSubscriber(topic(), name).close();
        expectError("ACCESS_REFUSED", () -> {
            automatic().unsubscribe(name);
            return null;
        });
    }

    public static void main(String[] arguments) throws Exception {
        runFeatures(Jms.class, () -> new Jms(0));
    }
}

// Tests the JMS API through Qpid JMS. tests/compat/amqp/README.md describes the features.
import jakarta.jms.*;
import jakarta.jms.Queue;
import java.net.URI;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.stream.*;
import org.apache.qpid.jms.JmsConnectionFactory;

// An instance is a started connection with a session that acknowledges automatically, and a new queue and topic.
// Other connections of a test go to other nodes.
public class QpidJms extends Support {
    static final int INDIVIDUAL_ACKNOWLEDGE = 101, NO_ACKNOWLEDGE = 100; // Qpid's own modes.
    static final List<Connection> connections = new ArrayList<>();
    final Connection connection;
    final Session session;
    final MessageProducer producer;
    final Queue queue;
    final Topic topic;

    QpidJms() throws Exception {
        for (Connection earlier : connections) earlier.close();
        connections.clear();
        connection = connect(null, "");
        session = connection.createSession();
        producer = session.createProducer(null);
        queue = session.createQueue(newName());
        topic = session.createTopic(newName());
    }

    // Qpid JMS takes the login separately from the URL.
    static String address(String url) { return url.replaceFirst("//[^@]*@", "//").replaceFirst("(:\\d+)/.*", "$1"); }

    static JmsConnectionFactory factory(String url) throws Exception {
        JmsConnectionFactory factory = new JmsConnectionFactory(url);
        String login = URI.create(URLS[0]).getUserInfo();
        if (login != null) {
            factory.setUsername(login.split(":")[0]);
            factory.setPassword(login.split(":")[1]);
        }
        if (url.contains("amqps:")) factory.setSslContext(trusting(System.getenv("FLOTILLA_CA_FILE")));
        return factory;
    }

    static JmsConnectionFactory failoverFactory() throws Exception {
        return factory("failover:(" + Stream.of(URLS).map(QpidJms::address).collect(Collectors.joining(",")) + ")?failover.maxReconnectDelay=500");
    }

    static Connection open(ConnectionFactory factory, String clientId) throws Exception {
        Connection connection = factory.createConnection();
        connections.add(connection);
        if (clientId != null) connection.setClientID(clientId);
        connection.start();
        return connection;
    }

    static Connection connect(String clientId, String options) throws Exception {
        return open(factory(address(URLS[connections.size() % URLS.length]) + "?jms.requestTimeout=" + TIMEOUT_MS + options), clientId);
    }

    static Session other(int mode) throws Exception { return connect(null, "").createSession(mode); }

    static Session other() throws Exception { return other(Session.AUTO_ACKNOWLEDGE); }

    static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(TIMEOUT_MS), "no message arrived");
    }

    static String text(Message message) throws JMSException { return message.getBody(String.class); }

    static Message expectDelivery(MessageConsumer consumer, String text, int count) throws JMSException {
        Message message = next(consumer);
        expect(List.of(text(message), message.getJMSRedelivered(), message.getIntProperty("JMSXDeliveryCount")), List.of(text, count > 1, count));
        return message;
    }

    // Without a prefetched message, receive asks the broker before it returns null.
    static void expectOnly(MessageConsumer consumer, String... texts) throws JMSException {
        for (String text : texts) expect(text(next(consumer)), text);
        Message more = consumer.receive(200);
        expect(more == null ? null : text(more), null);
    }

    interface Action { void run() throws Exception; }

    static void expectError(Class<? extends Exception> type, Action action) {
        try {
            action.run();
        } catch (Exception e) {
            if (type.isInstance(e)) return;
            throw new AssertionError("no " + type.getSimpleName(), e);
        }
        throw new AssertionError("no " + type.getSimpleName());
    }

    void send(Destination destination, String... texts) throws JMSException {
        for (String text : texts) producer.send(destination, session.createTextMessage(text));
    }

    void sendWith(Destination destination, String text, String property, Object value) throws JMSException {
        Message message = session.createTextMessage(text);
        message.setObjectProperty(property, value);
        producer.send(destination, message);
    }

    void expectQueue(Queue target, String... texts) throws JMSException {
        try (MessageConsumer consumer = session.createConsumer(target)) {
            expectOnly(consumer, texts);
        }
    }

    // Returns what each consumer has received once they have `total` messages together.
    static List<List<String>> collect(int total, MessageConsumer... consumers) throws Exception {
        List<List<String>> texts = Stream.of(consumers).<List<String>>map(c -> new ArrayList<>()).toList();
        waitFor(() -> {
            for (int i = 0; i < consumers.length; i++) {
                for (Message m; (m = consumers[i].receive(20)) != null;) texts.get(i).add(text(m));
            }
            return texts.stream().mapToInt(List::size).sum() >= total;
        }, total + " messages");
        return texts;
    }

    static List<String> sorted(List<List<String>> lists) { return lists.stream().flatMap(List::stream).sorted().toList(); }

    static String[] numbers(int count) { return IntStream.range(0, count).mapToObj(i -> "%04d".formatted(i)).toArray(String[]::new); }

    // ---- messages ----

    void testQueue() throws Exception {
        session.createProducer(queue).send(session.createTextMessage("first"));
        send(queue, "second");
        MessageConsumer consumer = other().createConsumer(queue);
        expectDelivery(consumer, "first", 1);
        expectOnly(consumer, "second");
    }

    void testManyMessages() throws Exception {
        String[] texts = numbers(2500); // More than the credit of either link.
        MessageConsumer consumer = other().createConsumer(queue);
        Session sending = connect(null, "&jms.forceAsyncSend=true").createSession();
        MessageProducer fast = sending.createProducer(queue);
        for (String text : texts) fast.send(sending.createTextMessage(text));
        expectOnly(consumer, texts);
    }

    void testMessageTypes() throws Exception {
        byte[] large = new byte[3 << 20];
        new Random(1).nextBytes(large);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(large);
        MapMessage map = session.createMapMessage();
        map.setLong("n", 7);
        StreamMessage stream = session.createStreamMessage();
        stream.writeChar('x');
        for (Message m : List.of(session.createTextMessage("grüß"), session.createTextMessage(), bytes, map, stream,
                                 session.createObjectMessage(new ArrayList<>(List.of(1))), session.createMessage())) {
            producer.send(queue, m);
        }
        MessageConsumer consumer = other().createConsumer(queue);
        expect(((TextMessage) next(consumer)).getText(), "grüß");
        expect(((TextMessage) next(consumer)).getText(), null);
        expect(((BytesMessage) next(consumer)).getBody(byte[].class), large);
        expect(((MapMessage) next(consumer)).getObject("n"), 7L);
        expect(((StreamMessage) next(consumer)).readObject(), 'x');
        expect(((ObjectMessage) next(consumer)).getObject(), List.of(1));
        expect(next(consumer).getBody(Object.class), null);
    }

    static List<Object> headersOf(Message m) throws JMSException {
        List<Object> all = new ArrayList<>(List.of(m.getJMSMessageID(), m.getJMSCorrelationID(), m.getJMSType(), m.getJMSReplyTo(),
            m.getJMSDestination(), m.getJMSTimestamp(), m.getJMSExpiration(), m.getJMSPriority(), m.getJMSDeliveryMode()));
        for (String name : "t b s i l f d type JMSXGroupID JMSXGroupSeq".split(" ")) all.add(m.getObjectProperty(name));
        return all;
    }

    void testProperties() throws Exception {
        MessageConsumer consumer = other().createConsumer(queue);
        for (String idType : List.of("DEFAULT", "UUID", "UUID_STRING")) {
            Session sending = connect(null, "&jms.messageIDPolicy.messageIDType=" + idType).createSession();
            Message sent = sending.createMessage();
            sent.setJMSCorrelationID(idType.equals("UUID") ? "ID:AMQP_ULONG:42" : "order 1");
            sent.setJMSType("invoice");
            sent.setJMSReplyTo(topic);
            for (var p : Map.of("t", true, "b", (byte) -1, "s", (short) 2, "i", 3, "l", 4L, "f", 1.5f, "d", 2.5, "type", "mine",
                                "JMSXGroupID", "g", "JMSXGroupSeq", 5).entrySet()) {
                sent.setObjectProperty(p.getKey(), p.getValue());
            }
            sending.createProducer(queue).send(sent, DeliveryMode.NON_PERSISTENT, 7, 600000);
            expect(headersOf(next(consumer)), headersOf(sent));
        }
    }

    void testPriority() throws Exception {
        for (int priority : new int[] {0, 4, 9, 3, 5}) {
            producer.send(queue, session.createTextMessage("" + priority), DeliveryMode.PERSISTENT, priority, 0);
        }
        expectOnly(connect(null, "&jms.prefetchPolicy.all=0").createSession().createConsumer(queue), "9", "5", "4", "3", "0");
    }

    void testExpiry() throws Exception {
        producer.send(queue, session.createTextMessage("short"), DeliveryMode.PERSISTENT, 4, 100);
        producer.send(queue, session.createTextMessage("long"), DeliveryMode.PERSISTENT, 4, 600000);
        Thread.sleep(400);
        expectOnly(connect(null, "&jms.localMessageExpiry=false").createSession().createConsumer(queue), "long");
    }

    void testDelay() throws Exception {
        MessageConsumer consumer = other().createConsumer(queue), subscriber = other().createConsumer(topic);
        long due = System.currentTimeMillis() + 2000;
        producer.setDeliveryDelay(2000);
        send(queue, "late");
        send(topic, "late");
        for (MessageConsumer each : List.of(subscriber, consumer)) {
            Message message = next(each);
            expect(List.of(text(message), System.currentTimeMillis() >= due, message.getJMSDeliveryTime() >= due), List.of("late", true, true));
        }
        producer.setDeliveryDelay(600000);
        send(queue, "much later");
        producer.setDeliveryDelay(0);
        send(queue, "now");
        expectOnly(consumer, "now");
    }

    void testGroups() throws Exception {
        MessageConsumer a = other().createConsumer(queue), b = other().createConsumer(queue);
        for (int i = 0; i < 90; i++) sendWith(queue, "%02d %02d".formatted(i % 30, i), "JMSXGroupID", "group " + i % 30);
        List<List<String>> texts = collect(90, a, b);
        var groups = texts.stream().map(list -> list.stream().collect(Collectors.groupingBy(text -> text.substring(0, 2)))).toList();
        expect(List.of(groups.get(0).size() + groups.get(1).size(), groups.get(0).isEmpty(), groups.get(1).isEmpty()), List.of(30, false, false));
        groups.forEach(each -> each.values().forEach(group -> expect(group, group.stream().sorted().toList())));
        a.close();
        for (int i = 0; i < 30; i++) sendWith(queue, "again", "JMSXGroupID", "group " + i);
        collect(30, b);
    }

    // ---- topics ----

    void testTopic() throws Exception {
        send(topic, "before");
        MessageConsumer a = other().createConsumer(topic), b = other().createConsumer(topic);
        send(topic, "news");
        expect(next(a).getJMSDestination(), topic);
        expectOnly(b, "news");
        b.close();
        send(topic, "missed");
        expectOnly(session.createConsumer(topic));
    }

    void testWildcards() throws Exception {
        String name = topic.getTopicName();
        MessageConsumer one = other().createConsumer(session.createTopic(name + ".*")), all = other().createConsumer(session.createTopic(name + ".#"));
        send(session.createTopic(name + ".a.b"), "deep");
        send(session.createTopic(name + ".a"), "flat");
        expect(next(one).getJMSDestination(), session.createTopic(name + ".a"));
        expectOnly(all, "deep", "flat");
    }

    void testNoLocal() throws Exception {
        MessageConsumer consumer = session.createConsumer(topic, null, true);
        send(topic, "own");
        other().createProducer(topic).send(session.createTextMessage("foreign"));
        expectOnly(consumer, "foreign");
    }

    void testClientId() throws Exception {
        String id = newName();
        Connection first = connect(id, "");
        expectError(InvalidClientIDException.class, () -> connect(id, ""));
        first.close();
        connect(id, "");
    }

    void testDurable() throws Exception {
        String id = newName();
        try (Connection first = connect(id, "")) {
            first.createSession().createDurableConsumer(topic, "audit");
        }
        send(topic, "while away");
        Session second = connect(id, "").createSession();
        try (MessageConsumer consumer = second.createDurableConsumer(topic, "audit")) {
            expectOnly(consumer, "while away");
        }
        send(topic, "for the old selector");
        try (MessageConsumer consumer = second.createDurableConsumer(topic, "audit", "n > 1", false)) {
            sendWith(topic, "1", "n", 1);
            sendWith(topic, "2", "n", 2);
            expectOnly(consumer, "2");
        }
        sendWith(topic, "deleted", "n", 3);
        second.unsubscribe("audit");
        expectError(InvalidDestinationException.class, () -> second.unsubscribe("audit"));
        expectOnly(second.createDurableConsumer(topic, "audit", "n > 1", false));
    }

    void testShared() throws Exception {
        String name = newName();
        MessageConsumer a = other().createSharedConsumer(topic, name), b = other().createSharedConsumer(topic, name);
        send(topic, numbers(20));
        expect(sorted(collect(20, a, b)), List.of(numbers(20)));
        a.close();
        send(topic, "for the last");
        expectOnly(b, "for the last");
    }

    void testSharedDurable() throws Exception {
        String name = newName();
        other().createSharedDurableConsumer(topic, name).close();
        send(topic, numbers(20));
        MessageConsumer a = other().createSharedDurableConsumer(topic, name), b = other().createSharedDurableConsumer(topic, name);
        expect(sorted(collect(20, a, b)), List.of(numbers(20)));
        a.close();
        b.close();
        send(topic, "deleted");
        session.unsubscribe(name);
        expectOnly(session.createSharedDurableConsumer(topic, name));
    }

    // ---- selectors and browsers ----

    void testTopicSelector() throws Exception {
        MessageConsumer consumer = other().createConsumer(topic, "amount BETWEEN 10 AND 20 OR region LIKE 'e_%'");
        sendWith(topic, "5", "amount", 5);
        sendWith(topic, "15", "amount", 15.0);
        sendWith(topic, "a string is no number", "amount", "15");
        sendWith(topic, "eu", "region", "eu");
        expectOnly(consumer, "15", "eu");
    }

    void testQueueSelector() throws Exception {
        for (String color : List.of("blue", "red", "green", "red")) sendWith(queue, color, "color", color);
        MessageConsumer red = other().createConsumer(queue, "color = 'red'");
        expectOnly(red, "red", "red");
        sendWith(queue, "later", "color", "red");
        expectOnly(red, "later");
        MessageConsumer rest = session.createConsumer(queue);
        expectDelivery(rest, "blue", 1);
        expectOnly(rest, "green");
    }

    void testHeaderSelector() throws Exception {
        send(queue, "other");
        Message m = session.createTextMessage("wanted");
        m.setJMSCorrelationID("c1");
        m.setJMSType("invoice");
        m.setStringProperty("JMSXGroupID", "g");
        producer.send(queue, m);
        String selector = "JMSCorrelationID = 'c1' AND JMSType = 'invoice' AND JMSPriority = 4 AND JMSXGroupID = 'g' AND JMSMessageID = '%s'";
        expectOnly(other().createConsumer(queue, selector.formatted(m.getJMSMessageID())), "wanted");
        Session unchecked = connect(null, "&jms.validateSelector=false").createSession();
        expectError(JMSException.class, () -> unchecked.createConsumer(queue, "a = = 1"));
    }

    static List<String> browse(QueueBrowser browser) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Enumeration<?> all = browser.getEnumeration(); all.hasMoreElements();) texts.add(text((Message) all.nextElement()));
        browser.close();
        return texts;
    }

    void testBrowser() throws Exception {
        for (int n = 0; n < 3; n++) sendWith(queue, "" + n, "n", n);
        Session browsing = other();
        for (int i = 0; i < 12; i++) expect(browse(browsing.createBrowser(queue)), List.of("0", "1", "2")); // More than the limit on deliveries.
        expect(browse(browsing.createBrowser(queue, "n > 0")), List.of("1", "2"));
        MessageConsumer consumer = session.createConsumer(queue);
        for (int n = 0; n < 3; n++) expectDelivery(consumer, "" + n, 1);
    }

    // ---- temporary destinations ----

    void checkReplies(Destination replies) throws Exception {
        MessageConsumer requester = session.createConsumer(replies);
        Message request = session.createTextMessage("ping");
        request.setJMSReplyTo(replies);
        producer.send(queue, request);
        Session responder = other();
        Destination replyTo = next(responder.createConsumer(queue)).getJMSReplyTo();
        expect(replyTo, replies);
        responder.createProducer(replyTo).send(responder.createTextMessage("pong"));
        responder.createProducer(null).send(replyTo, responder.createTextMessage("anonymous"));
        expectOnly(requester, "pong", "anonymous");
        requester.close();
    }

    void testTemporaryQueue() throws Exception {
        TemporaryQueue replies = session.createTemporaryQueue();
        checkReplies(replies);
        replies.delete();
    }

    void testTemporaryTopic() throws Exception {
        TemporaryTopic replies = session.createTemporaryTopic();
        checkReplies(replies);
        replies.delete();
    }

    // ---- acknowledgements ----

    void testAutoAcknowledge() throws Exception {
        for (int mode : new int[] {Session.AUTO_ACKNOWLEDGE, Session.DUPS_OK_ACKNOWLEDGE}) {
            send(queue, "taken", "prefetched");
            try (Connection first = connect(null, "")) {
                expectDelivery(first.createSession(mode).createConsumer(queue), "taken", 1);
            }
            expectQueue(queue, "prefetched");
        }
    }

    void testClientAcknowledge() throws Exception {
        send(queue, "a", "b", "c");
        Session first = other(Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = first.createConsumer(queue);
        expectDelivery(consumer, "a", 1);
        first.recover();
        expectDelivery(consumer, "a", 2);
        expectDelivery(consumer, "b", 1).acknowledge();
        expectDelivery(consumer, "c", 1);
        first.close();
        consumer = session.createConsumer(queue);
        expectDelivery(consumer, "c", 2);
        expectOnly(consumer);
    }

    void testIndividualAcknowledge() throws Exception {
        send(queue, "a", "b");
        try (Session first = other(INDIVIDUAL_ACKNOWLEDGE)) {
            MessageConsumer consumer = first.createConsumer(queue);
            next(consumer);
            next(consumer).acknowledge();
        }
        expectQueue(queue, "a");
    }

    void testNoAcknowledge() throws Exception {
        send(queue, "a", "b");
        try (Session first = other(NO_ACKNOWLEDGE)) {
            expectOnly(first.createConsumer(queue), "a", "b");
        }
        expectQueue(queue);
    }

    void testListener() throws Exception {
        Semaphore calls = new Semaphore(0);
        AtomicBoolean fails = new AtomicBoolean(true);
        MessageConsumer consumer = other().createConsumer(queue);
        consumer.setMessageListener(message -> {
            calls.release();
            if (fails.getAndSet(false)) throw new RuntimeException("the first attempt fails");
        });
        send(queue, "flaky");
        expect(calls.tryAcquire(2, TIMEOUT_MS, TimeUnit.MILLISECONDS), true);
        consumer.close();
        expectQueue(queue);
    }

    // ---- transactions ----

    void testTransactions() throws Exception {
        Queue a = session.createQueue(newName()), b = session.createQueue(newName());
        MessageConsumer fromA = session.createConsumer(a), fromB = session.createConsumer(b), subscriber = session.createConsumer(topic);
        send(queue, "work");
        Session tx = other(Session.SESSION_TRANSACTED);
        MessageConsumer input = tx.createConsumer(queue);
        MessageProducer toA = tx.createProducer(a), toAny = tx.createProducer(null);
        for (int attempt = 1; attempt <= 2; attempt++) {
            expectDelivery(input, "work", attempt);
            toA.send(tx.createTextMessage("a" + attempt));
            toAny.send(b, tx.createTextMessage("b" + attempt));
            toAny.send(topic, tx.createTextMessage("t" + attempt));
            expectOnly(fromA);
            if (attempt == 1) tx.rollback(); else tx.commit();
        }
        tx.commit(); // An empty one.
        tx.close();
        expectOnly(fromA, "a2");
        expectOnly(fromB, "b2");
        expectOnly(subscriber, "t2");
        expectQueue(queue);
    }

    void testTransactionClose() throws Exception {
        Queue output = session.createQueue(newName());
        send(queue, "committed", "abandoned");
        try (Connection first = connect(null, "")) {
            Session tx = first.createSession(Session.SESSION_TRANSACTED);
            MessageConsumer input = tx.createConsumer(queue);
            next(input);
            input.close(); // Its message stays in the transaction.
            tx.commit();
            tx.createProducer(output).send(next(tx.createConsumer(queue)));
        }
        expectQueue(queue, "abandoned");
        expectQueue(output);
    }

    void testLargeTransaction() throws Exception {
        String[] texts = numbers(2500); // More than the credit of either link.
        Queue output = session.createQueue(newName());
        Session tx = other(Session.SESSION_TRANSACTED);
        MessageProducer to = tx.createProducer(null);
        for (String text : texts) to.send(queue, tx.createTextMessage(text));
        tx.commit();
        MessageConsumer input = tx.createConsumer(queue);
        for (String text : texts) to.send(output, expectDelivery(input, text, 1));
        tx.commit();
        tx.close();
        expectQueue(output, texts);
        expectQueue(queue);
    }

    // A transaction meets the features that change which message comes next.
    void testTransactionOrder() throws Exception {
        Session tx = other(Session.SESSION_TRANSACTED);
        MessageProducer to = tx.createProducer(queue);
        to.send(tx.createTextMessage("expired"), DeliveryMode.PERSISTENT, 9, 100);
        to.send(tx.createTextMessage("low"), DeliveryMode.PERSISTENT, 1, 0);
        for (String text : List.of("first", "second")) {
            Message grouped = tx.createTextMessage(text);
            grouped.setStringProperty("JMSXGroupID", "g");
            to.send(grouped);
        }
        to.setDeliveryDelay(600000);
        to.send(tx.createTextMessage("delayed"));
        Thread.sleep(300);
        tx.commit();
        tx = connect(null, "&jms.localMessageExpiry=false").createSession(Session.SESSION_TRANSACTED);
        try (MessageConsumer selective = tx.createConsumer(queue, "JMSXGroupID = 'g'")) {
            expectOnly(selective, "first", "second");
        }
        tx.rollback();
        tx.close();
        expectOnly(connect(null, "&jms.localMessageExpiry=false&jms.prefetchPolicy.all=0").createSession().createConsumer(queue), "first", "second", "low");
    }

    void testDeadLetter() throws Exception {
        send(queue, "poison");
        Session tx = other(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = tx.createConsumer(queue);
        for (int attempt = 1; attempt <= 10; attempt++) {
            expectDelivery(consumer, "poison", attempt);
            tx.rollback();
        }
        expectOnly(consumer);
        expectQueue(session.createQueue("DLQ::" + queue.getQueueName() + ".dead"), "poison");
    }

    // ---- only Flotilla ----

    void testFailingListener() throws Exception {
        send(queue, "poison", "good");
        List<String> calls = new CopyOnWriteArrayList<>();
        MessageConsumer consumer = other().createConsumer(queue);
        consumer.setMessageListener(message -> {
            try {
                calls.add(message.getBody(String.class) + message.getIntProperty("JMSXDeliveryCount"));
                if (message.getBody(String.class).equals("poison")) throw new RuntimeException("every attempt fails");
            } catch (JMSException e) {
                throw new RuntimeException(e);
            }
        });
        expectQueue(session.createQueue(queue.getQueueName() + ".dead"), "poison");
        expect(List.of(calls.size(), calls.contains("good1"), calls.contains("poison10")), List.of(11, true, true));
    }

    void testFailedCommit() throws Exception {
        String deleted = queue.getQueueName() + "-deleted";
        Session tx = other(Session.SESSION_TRANSACTED);
        tx.createProducer(queue).send(tx.createTextMessage("discarded"));
        tx.createProducer(tx.createQueue(deleted)).send(tx.createTextMessage("late"));
        expect(new ProcessBuilder("flotilla", "queue", "delete", deleted, "--yes").start().waitFor(), 0);
        expectError(TransactionRolledBackException.class, tx::commit);
        expectQueue(queue);
    }

    // Each transaction takes a number, writes it to two queues, and puts its successor back. Any commit that is partial, lost or
    // repeated leaves a gap or a duplicate.
    void testKillNodes() throws Exception {
        final int chains = 5;
        List<Queue> outputs = List.of(session.createQueue(newName()), session.createQueue(newName()));
        send(queue, numbers(chains));
        connection.close();
        Connection failover = open(failoverFactory(), null);
        Session tx = failover.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer input = tx.createConsumer(queue);
        MessageProducer to = tx.createProducer(null);
        Set<Integer> committed = ConcurrentHashMap.newKeySet();
        AtomicBoolean stops = new AtomicBoolean();
        FutureTask<Void> mover = new FutureTask<>(() -> {
            while (!stops.get()) {
                int n = Integer.parseInt(text(next(input)));
                for (Queue output : outputs) to.send(output, tx.createTextMessage("" + n));
                to.send(queue, tx.createTextMessage("" + (n + chains)));
                try {
                    tx.commit();
                    expect(committed.add(n), true);
                } catch (TransactionRolledBackException e) {
                    // The client also reports this if it has lost the response to a commit.
                }
            }
            return null;
        });
        new Thread(mover).start();
        for (int step = 0; step <= 2 * URLS.length; step++) {
            int goal = committed.size() + 20;
            waitFor(() -> committed.size() >= goal || mover.isDone(), "commits in step " + step);
            if (step < 2 * URLS.length) expect((step % 2 == 0 ? nodes("kill", "" + step / 2) : nodes("start")).waitFor(), 0);
        }
        stops.set(true);
        mover.get();
        tx.close();

        Session check = failover.createSession();
        MessageConsumer remaining = check.createConsumer(queue);
        List<String> ends = sorted(collect(chains, remaining)), moved = new ArrayList<>();
        expect(ends.stream().map(end -> Integer.parseInt(end) % chains).sorted().toList(), IntStream.range(0, chains).boxed().toList());
        for (String end : ends) {
            for (int n = Integer.parseInt(end) - chains; n >= 0; n -= chains) moved.add("" + n);
        }
        expect(committed.stream().allMatch(n -> moved.contains("" + n)), true);
        for (Queue output : outputs) expect(sorted(collect(moved.size(), check.createConsumer(output))), sorted(List.of(moved)));
        expectOnly(remaining);
    }

    // The client must get its client id and its exclusive subscription back from the dead node.
    void testKillSubscriber() throws Exception {
        connection.close();
        Session failover = open(failoverFactory(), newName()).createSession();
        List<MessageConsumer> subscribers = List.of(failover.createDurableConsumer(topic, "audit"), failover.createConsumer(topic),
                                                    failover.createSharedConsumer(topic, "shared"));
        MessageProducer to = failover.createProducer(topic);
        for (int node = 0; node < URLS.length; node++) {
            expect(nodes("kill", "" + node).waitFor(), 0);
            to.send(failover.createTextMessage("" + node));
            for (MessageConsumer subscriber : subscribers) {
                while (!text(next(subscriber)).equals("" + node)) continue; // An acknowledgement may have been lost.
            }
            expect(nodes("start").waitFor(), 0);
        }
    }

    void testDuplicateId() throws Exception {
        for (String text : List.of("first", "repeated")) sendWith(queue, text, "_AMQ_DUPL_ID", "1");
        Session tx = other(Session.SESSION_TRANSACTED);
        for (String text : List.of("second", "repeated")) {
            Message message = tx.createTextMessage(text);
            message.setStringProperty("_AMQ_DUPL_ID", "2");
            tx.createProducer(queue).send(message);
            tx.createProducer(queue).send(tx.createTextMessage("without id"));
            if (text.equals("second")) tx.commit(); else expectError(JMSException.class, tx::commit);
        }
        expectQueue(queue, "first", "second", "without id");
    }

    void testLateReply() throws Exception {
        TemporaryQueue replies = session.createTemporaryQueue();
        Session tx = other(Session.SESSION_TRANSACTED);
        Message request = session.createTextMessage("ping");
        request.setJMSReplyTo(replies);
        producer.send(queue, request);
        MessageConsumer responder = tx.createConsumer(queue);
        Destination replyTo = next(responder).getJMSReplyTo();
        replies.delete();
        tx.createProducer(replyTo).send(tx.createTextMessage("late"));
        tx.commit();
        responder.close();
        expectQueue(queue);
    }

    // Only RabbitMQ's form of address reports that the queue is gone.
    void testTemporaryDeleted() throws Exception {
        TemporaryQueue deleted = session.createTemporaryQueue(), abandoned = session.createTemporaryQueue();
        Session late = other();
        for (TemporaryQueue gone : List.of(deleted, abandoned)) {
            if (gone == deleted) gone.delete(); else connection.close();
            waitFor(() -> {
                try {
                    late.createProducer(late.createQueue("/queues/" + gone.getQueueName())).close();
                    return false;
                } catch (InvalidDestinationException e) {
                    return true;
                }
            }, "the deletion");
        }
    }

    void testAmqps() throws Exception {
        expect(URLS[0].startsWith("amqps:"), true);
        testTransactions();
    }

    void testPassword() throws Exception {
        JmsConnectionFactory factory = factory(address(URLS[0]));
        factory.setPassword("wrong");
        expectError(JMSSecurityException.class, () -> open(factory, null));
    }

    // The rights are those that docs/how-to/jms.md grants.
    void testAcls() throws Exception {
        Queue forbidden = session.createQueue("payroll");
        expectError(JMSSecurityException.class, () -> session.createProducer(forbidden));
        expectError(JMSSecurityException.class, () -> send(forbidden, "anonymous"));
        expectError(JMSSecurityException.class, () -> session.createConsumer(forbidden));
        expectError(JMSSecurityException.class, () -> session.createBrowser(forbidden).getEnumeration());
        new QpidJms().testTopic();
        new QpidJms().testDurable();
        new QpidJms().testSharedDurable();
        new QpidJms().testTemporaryQueue();
        new QpidJms().testTemporaryTopic();
    }

    public static void main(String[] arguments) throws Exception { runFeatures(QpidJms.class, QpidJms::new); }
}

import com.google.protobuf.SourceContext;
import com.google.protobuf.Timestamp;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.apache.pulsar.client.api.*;
import org.apache.pulsar.client.api.PulsarClientException.*;
import org.apache.pulsar.client.api.schema.GenericRecord;
import org.apache.pulsar.client.api.schema.SchemaDefinition;
import org.apache.pulsar.common.schema.KeyValue;
import org.apache.pulsar.common.schema.KeyValueEncodingType;

/** Pulsar's Java client. Each feature is a method, which runs with its own client and topic; see run. */
public class Client {
    static final int TIMEOUT_S = Integer.parseInt(System.getenv("COMPAT_TIMEOUT_S"));
    final PulsarClient client;
    final String topic;

    Client(String feature) throws Exception {
        topic = System.getenv("COMPAT_TOPICS") + feature;
        client = connect(System.getenv("PULSAR_TOKEN")).build();
    }

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        // Avro reflects only on trusted classes.
        System.setProperty("org.apache.pulsar.shade.org.apache.avro.SERIALIZABLE_CLASSES", Order.class.getName());
        ExecutorService threads = Executors.newFixedThreadPool(6);
        for (String feature : System.getenv("COMPAT_FEATURES").split(" "))
            threads.submit(() -> System.out.println(run(feature)));
        threads.shutdown();
        threads.awaitTermination(1, TimeUnit.HOURS);
        System.exit(0);
    }

    static String run(String feature) {
        try {
            Client test = new Client(feature);
            try (PulsarClient closed = test.client) {
                Client.class.getDeclaredMethod(feature).invoke(test);
            }
            return "pass " + feature;
        } catch (Exception e) {
            Throwable cause = e instanceof InvocationTargetException ? e.getCause() : e;
            Object lines = Arrays.stream(cause.getStackTrace()).filter(f -> "Client.java".equals(f.getFileName())).map(f -> f.getLineNumber()).toList();
            return "fail " + feature + " " + lines + " " + cause.toString().replace('\n', ' ');
        }
    }

    // ---- support ----

    static ClientBuilder connect(String token) {
        ClientBuilder builder = PulsarClient.builder().serviceUrl(System.getenv("PULSAR_URL")).operationTimeout(TIMEOUT_S, TimeUnit.SECONDS)
            .ioThreads(1).listenerThreads(1).maxBackoffInterval(1, TimeUnit.SECONDS);
        return token == null ? builder : builder.authentication(AuthenticationFactory.token(token))
            .tlsTrustCertsFilePath(System.getenv("FLOTILLA_CA_FILE")).enableTlsHostnameVerification(true);
    }

    static void same(Object actual, Object expected) {
        if (!Objects.equals(actual, expected))
            throw new AssertionError("got %.150s instead of %.150s".formatted(actual, expected));
    }

    static void check(boolean condition, Object failure) {
        if (!condition)
            throw new AssertionError(failure);
    }

    /** Expects an error whose class and text match the pattern. */
    static void fails(String pattern, Callable<?> action) {
        try {
            action.call();
        } catch (Exception e) {
            check(Pattern.compile(pattern).matcher(e.toString()).find(), "no '" + pattern + "' in " + e);
            return;
        }
        throw new AssertionError("no error '" + pattern + "'");
    }

    static void eventually(Callable<Boolean> condition) throws Exception {
        for (int i = 0; !condition.call(); i++) {
            check(i < 10 * TIMEOUT_S, "timed out");
            Thread.sleep(100);
        }
    }

    static List<String> range(int from, int to) {
        return IntStream.range(from, to).mapToObj(String::valueOf).toList();
    }

    ProducerBuilder<String> producer() {
        return client.newProducer(Schema.STRING).topic(topic).enableBatching(false).blockIfQueueFull(true);
    }

    /** Sends a batch only when it is flushed. */
    ProducerBuilder<String> batching() {
        return producer().enableBatching(true).batchingMaxPublishDelay(1, TimeUnit.HOURS);
    }

    ConsumerBuilder<String> consumer(SubscriptionType type) {
        return client.newConsumer(Schema.STRING).topic(topic).subscriptionName("workers").subscriptionType(type)
            .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).negativeAckRedeliveryDelay(100, TimeUnit.MILLISECONDS);
    }

    ReaderBuilder<String> reader(MessageId start) {
        return client.newReader(Schema.STRING).topic(topic).startMessageId(start);
    }

    /** Gives each number one of 20 keys. */
    static List<MessageId> send(Producer<String> producer, int from, int to) throws Exception {
        var sent = IntStream.range(from, to).mapToObj(i -> producer.newMessage().key("key-" + i % 20).value("" + i).sendAsync()).toList();
        producer.flush();
        return sent.stream().map(CompletableFuture::join).toList();
    }

    static <T> Message<T> next(Consumer<T> consumer) throws Exception {
        Message<T> message = consumer.receive(TIMEOUT_S, TimeUnit.SECONDS);
        check(message != null, "no message");
        return message;
    }

    static List<Message<String>> receive(Consumer<String> consumer, int count) throws Exception {
        List<Message<String>> messages = new ArrayList<>();
        while (messages.size() < count)
            messages.add(next(consumer));
        return messages;
    }

    /** Receives and acknowledges with several consumers, and returns the messages of each. */
    static List<List<Message<String>>> share(List<Consumer<String>> consumers, int count) throws Exception {
        var received = consumers.stream().<List<Message<String>>>map(c -> new ArrayList<>()).toList();
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(TIMEOUT_S);
        for (int i = 0; count > 0; i = (i + 1) % consumers.size()) {
            check(System.nanoTime() < deadline, count + " messages are missing");
            for (Message<String> message; count > 0 && (message = consumers.get(i).receive(10, TimeUnit.MILLISECONDS)) != null; count--) {
                received.get(i).add(message);
                consumers.get(i).acknowledge(message);
            }
        }
        return received;
    }

    static List<String> values(List<Message<String>> messages) {
        return messages.stream().map(Message::getValue).toList();
    }

    static List<String> sorted(List<Message<String>> messages) {
        return messages.stream().map(Message::getValue).sorted(Comparator.comparing(Integer::valueOf)).toList();
    }

    static void checkKeyOrder(List<Message<String>> messages) {
        Map<String, Integer> last = new HashMap<>();
        for (Message<String> message : messages) {
            Integer value = Integer.valueOf(message.getValue()), before = last.put(message.getKey(), value);
            check(before == null || before < value, value + " follows " + before);
        }
    }

    static List<String> readAll(Reader<String> reader) throws Exception {
        List<String> values = new ArrayList<>();
        while (reader.hasMessageAvailable())
            values.add(reader.readNext(TIMEOUT_S, TimeUnit.SECONDS).getValue());
        return values;
    }

    /** Closes the consumer, and returns what its successor receives before a new message. */
    List<String> remaining(Consumer<String> consumer) throws Exception {
        consumer.close();
        Consumer<String> successor = consumer(SubscriptionType.Exclusive).subscribe();
        producer().create().send("end");
        List<String> values = new ArrayList<>();
        for (String value; !(value = next(successor).getValue()).equals("end");)
            values.add(value);
        return values;
    }

    // ---- producers ----

    void messages() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).subscribe();
        for (var builder : List.of(producer().producerName("single"), producer().producerName("batched").enableBatching(true))) {
            Producer<String> producer = builder.create();
            long before = System.currentTimeMillis();
            MessageId id = producer.newMessage().key("k").orderingKey(new byte[] {1, -1}).property("color", "grün").property("empty", "")
                .eventTime(1234).sequenceId(7).value("text").send();
            Message<String> m = next(consumer);
            same(List.of(m.getValue(), m.getKey(), m.getProperties(), m.getEventTime(), m.getSequenceId(), m.getProducerName(), m.getRedeliveryCount()),
                 List.of("text", "k", Map.of("color", "grün", "empty", ""), 1234L, 7L, producer.getProducerName(), 0));
            same(Arrays.toString(m.getOrderingKey()), "[1, -1]");
            same(m.getMessageId(), id);
            same(m.getTopicName(), "persistent://public/default/" + topic);
            check(before <= m.getPublishTime() && m.getPublishTime() <= System.currentTimeMillis(), m.getPublishTime());
            producer.newMessage().keyBytes(new byte[] {0, -2}).sequenceId(8).value(null).send();
            m = next(consumer);
            same(Arrays.asList(m.getValue(), m.hasBase64EncodedKey(), Arrays.toString(m.getKeyBytes())), Arrays.asList(null, true, "[0, -2]"));
            producer.newMessage().sequenceId(9).value("").send();
            m = next(consumer);
            same(Arrays.asList(m.getValue(), m.hasKey(), m.getProperties()), List.of("", false, Map.of()));
        }
    }

    void namespaces() throws Exception {
        String other = "persistent://shop/eu/" + topic;
        producer().topic(other).create().send("other");
        producer().topic("persistent://public/default/" + topic).create().send("default");
        same(readAll(reader(MessageId.earliest).create()), List.of("default"));
        Message<String> message = next(client.newConsumer(Schema.STRING).topic(other).subscriptionName("workers")
            .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe());
        same(List.of(message.getValue(), message.getTopicName()), List.of("other", other));
    }

    void partitions() throws Exception {
        same(client.getPartitionsForTopic(topic, false).get().size(), 3);
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).subscribe();
        send(batching().create(), 0, 300);
        var messages = receive(consumer, 300);
        same(sorted(messages), range(0, 300));
        checkKeyOrder(messages);
        same(messages.stream().map(Message::getTopicName).distinct().count(), 3L);
        String second = topic + "-partition-1";
        same(readAll(client.newReader(Schema.STRING).topic(second).startMessageId(MessageId.earliest).create()),
             values(messages.stream().filter(m -> m.getTopicName().endsWith(second)).toList()));
        consumer.acknowledge(messages.stream().map(Message::getMessageId).toList());
        consumer.unsubscribe();
        same(sorted(receive(consumer(SubscriptionType.Exclusive).subscribe(), 300)), range(0, 300));
    }

    void compression() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).subscribe();
        String large = "compressible ".repeat(40000);
        for (CompressionType type : CompressionType.values()) {
            Producer<String> producer = batching().compressionType(type).compressionMinMsgBodySize(0).create();
            var ids = send(producer, 0, 50);
            same(new HashSet<>(ids).size(), 50);
            same(values(receive(consumer, 50)), range(0, 50));
            producer().compressionType(type).create().send(large);
            same(next(consumer).getValue(), large);
        }
    }

    void deduplication() throws Exception {
        for (int end : List.of(5, 8)) {
            try (Producer<String> producer = producer().producerName("billing").sendTimeout(0, TimeUnit.SECONDS).create()) {
                same(producer.getLastSequenceId(), end == 5 ? -1L : 4L);
                for (int i = 0; i < end; i++)
                    producer.newMessage().sequenceId(i).value("" + i).send();
            }
        }
        try (Producer<String> producer = batching().producerName("billing").sendTimeout(0, TimeUnit.SECONDS).create()) {
            send(producer, 8, 12);
        }
        same(producer().producerName("billing").create().getLastSequenceId(), 11L);
        same(readAll(reader(MessageId.earliest).create()), range(0, 12));
    }

    void delay() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Shared).subscribe();
        Producer<String> producer = producer().create();
        long start = System.currentTimeMillis();
        producer.newMessage().value("tomorrow").deliverAfter(1, TimeUnit.DAYS).send();
        producer.newMessage().value("soon").deliverAt(start + 4000).send();
        producer.send("now");
        same(new TreeSet<>(values(receive(consumer, 2))), Set.of("now", "soon"));
        check(System.currentTimeMillis() >= start + 2500, "too early"); // Pulsar may be early by its tick of a second.
    }

    // ---- subscriptions ----

    void exclusive() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).receiverQueueSize(10).subscribe();
        try (PulsarClient other = connect(null).build()) {
            fails("ConsumerBusy", () -> other.newConsumer(Schema.STRING).topic(topic).subscriptionName("workers").subscribe());
        }
        fails("ConsumerBusy", () -> consumer(SubscriptionType.Shared).subscribe());
        send(batching().batchingMaxMessages(70).create(), 0, 3000);
        same(values(receive(consumer, 3000)), range(0, 3000));
    }

    void failover() throws Exception {
        Set<String> activated = ConcurrentHashMap.newKeySet();
        var listener = new ConsumerEventListener() {
            public void becameActive(Consumer<?> consumer, int partition) { activated.add(consumer.getConsumerName()); }
            public void becameInactive(Consumer<?> consumer, int partition) {}
        };
        var consumers = List.of(consumer(SubscriptionType.Failover).consumerName("a").consumerEventListener(listener).subscribe(),
                                consumer(SubscriptionType.Failover).consumerName("b").consumerEventListener(listener).subscribe());
        send(producer().create(), 0, 10);
        int index = share(consumers, 1).get(0).isEmpty() ? 1 : 0; // The server chooses the active one.
        Consumer<String> active = consumers.get(index);
        var messages = receive(active, 9);
        same(values(messages), range(1, 10));
        active.acknowledgeCumulative(messages.get(2));
        active.close();
        same(values(receive(consumers.get(1 - index), 6)), range(4, 10));
        eventually(() -> activated.size() == 2);
    }

    void failover_partitions() throws Exception {
        var consumers = List.of(consumer(SubscriptionType.Failover).consumerName("a").subscribe(),
                                consumer(SubscriptionType.Failover).consumerName("b").subscribe());
        send(producer().create(), 0, 100);
        var received = share(consumers, 100);
        var owned = received.stream().map(messages -> messages.stream().map(Message::getTopicName).distinct().count()).sorted().toList();
        same(owned, List.of(1L, 2L));
        received.forEach(Client::checkKeyOrder);
    }

    void shared() throws Exception {
        Consumer<String> leaving = consumer(SubscriptionType.Shared).receiverQueueSize(0).subscribe();
        send(producer().create(), 0, 100);
        same(leaving.receive().getValue(), "0");
        var consumers = List.of(consumer(SubscriptionType.Shared).receiverQueueSize(5).subscribe(),
                                consumer(SubscriptionType.Shared).receiverQueueSize(5).subscribe());
        var held = new ArrayList<>(List.of(next(consumers.get(0)), next(consumers.get(1))));
        share(consumers, 97).forEach(held::addAll);
        same(sorted(held), range(1, 100));
        leaving.close();
        same(share(consumers, 1).stream().flatMap(List::stream).map(Message::getValue).toList(), List.of("0"));
    }

    void key_shared() throws Exception {
        var consumers = List.of(consumer(SubscriptionType.Key_Shared).subscribe(), consumer(SubscriptionType.Key_Shared).subscribe());
        Producer<String> producer = batching().batcherBuilder(BatcherBuilder.KEY_BASED).create();
        List<Set<String>> keys = List.of(new HashSet<>(), new HashSet<>());
        for (int from = 0; from < 300; from += 100) {
            send(producer, from, from + 100);
            var received = share(consumers, 100);
            received.forEach(Client::checkKeyOrder);
            for (int i = 0; i < 2; i++)
                keys.get(i).addAll(received.get(i).stream().map(Message::getKey).toList());
        }
        check(Collections.disjoint(keys.get(0), keys.get(1)) && !keys.contains(Set.of()), keys);
        // A consumer receives several messages of a key without acknowledging, and inherits the keys of one that leaves.
        send(producer, 300, 400);
        consumers.get(0).close();
        var messages = receive(consumers.get(1), 100);
        same(sorted(messages), range(300, 400));
        checkKeyOrder(messages);
    }

    void positions() throws Exception {
        Producer<String> producer = producer().create();
        send(producer, 0, 3);
        Consumer<String> early = consumer(SubscriptionType.Exclusive).subscribe();
        Consumer<String> late = consumer(SubscriptionType.Exclusive).subscriptionName("late")
            .subscriptionInitialPosition(SubscriptionInitialPosition.Latest).subscribe();
        producer.send("3");
        same(next(late).getValue(), "3");
        early.acknowledgeCumulative(receive(early, 4).get(3));
        early.unsubscribe();
        same(values(receive(consumer(SubscriptionType.Exclusive).subscribe(), 4)), range(0, 4));
    }

    void patterns() throws Exception {
        for (String suffix : List.of("-a", "-b", "_other"))
            producer().topic(topic + suffix).create().send(suffix);
        Consumer<String> consumer = client.newConsumer(Schema.STRING).topicsPattern("persistent://public/default/" + topic + "-.*")
            .patternAutoDiscoveryPeriod(1, TimeUnit.SECONDS).subscriptionName("workers")
            .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe();
        same(new TreeSet<>(values(receive(consumer, 2))), Set.of("-a", "-b"));
        producer().topic(topic + "-c").create().send("-c");
        same(next(consumer).getValue(), "-c");
    }

    // ---- acknowledgements ----

    void acknowledge(ProducerBuilder<String> producer, boolean isCumulative) throws Exception {
        Consumer<String> consumer = consumer(isCumulative ? SubscriptionType.Exclusive : SubscriptionType.Shared)
            .enableBatchIndexAcknowledgment(true).subscribe();
        send(producer.create(), 0, 6);
        var messages = receive(consumer, 6);
        if (isCumulative)
            consumer.acknowledgeCumulative(messages.get(2));
        for (int i : isCumulative ? List.<Integer>of() : List.of(4, 0, 2))
            consumer.acknowledge(messages.get(i));
        same(remaining(consumer), isCumulative ? range(3, 6) : List.of("1", "3", "5"));
    }

    void individual() throws Exception { acknowledge(producer(), false); }
    void individual_in_batch() throws Exception { acknowledge(batching(), false); }
    void cumulative() throws Exception { acknowledge(producer(), true); }
    void cumulative_in_batch() throws Exception { acknowledge(batching(), true); }

    void negative(ProducerBuilder<String> producer) throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Shared).enableBatchIndexAcknowledgment(true).isAckReceiptEnabled(true).subscribe();
        send(producer.create(), 0, 3);
        var messages = receive(consumer, 3);
        consumer.acknowledge(messages.get(0));
        consumer.acknowledge(messages.get(2));
        Message<String> message = messages.get(1);
        for (int count = 1; count <= 3; count++) {
            consumer.negativeAcknowledge(message);
            message = next(consumer);
            same(List.of(message.getValue(), message.getRedeliveryCount()), List.of("1", count));
        }
        consumer.acknowledge(message);
        same(remaining(consumer), List.of());
    }

    void negative() throws Exception { negative(producer()); }
    void negative_in_batch() throws Exception { negative(batching()); }

    void redelivery() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).isAckReceiptEnabled(true).subscribe();
        send(producer().create(), 0, 5);
        consumer.acknowledge(receive(consumer, 5).get(0));
        consumer.redeliverUnacknowledgedMessages();
        same(values(receive(consumer, 4)), range(1, 5));
        Consumer<String> slow = consumer(SubscriptionType.Shared).subscriptionName("slow").ackTimeout(1, TimeUnit.SECONDS).subscribe();
        same(new TreeSet<>(values(receive(slow, 10))), new TreeSet<>(range(0, 5)));
    }

    Consumer<String> deadLetters() throws Exception {
        return client.newConsumer(Schema.STRING).topic(topic + "-workers-DLQ").subscriptionName("operator").subscribe();
    }

    void dead_letters() throws Exception {
        Consumer<String> dead = deadLetters();
        Consumer<String> consumer = consumer(SubscriptionType.Shared).deadLetterPolicy(DeadLetterPolicy.builder().maxRedeliverCount(2).build()).subscribe();
        producer().create().newMessage().key("k").value("poison").send();
        for (int i = 0; i < 3; i++)
            consumer.negativeAcknowledge(next(consumer));
        Message<String> letter = next(dead);
        same(List.of(letter.getValue(), letter.getKey(), letter.getProperty("REAL_TOPIC")), List.of("poison", "k", "persistent://public/default/" + topic));
    }

    void retry_letters() throws Exception {
        Consumer<String> dead = deadLetters();
        Consumer<String> consumer = consumer(SubscriptionType.Shared).enableRetry(true)
            .deadLetterPolicy(DeadLetterPolicy.builder().maxRedeliverCount(2).build()).subscribe();
        producer().create().send("poison");
        for (int i = 0; i < 3; i++) {
            Message<String> message = next(consumer);
            same(message.getProperty("RECONSUMETIMES"), i == 0 ? null : "" + i);
            consumer.reconsumeLater(message, 1, TimeUnit.SECONDS);
        }
        same(next(dead).getValue(), "poison");
    }

    // ---- readers and seeking ----

    void readers() throws Exception {
        same(readAll(reader(MessageId.earliest).create()), List.of());
        var ids = new ArrayList<>(send(producer().create(), 0, 5));
        ids.addAll(send(batching().create(), 5, 10));
        same(readAll(reader(MessageId.earliest).create()), range(0, 10));
        for (int i : List.of(0, 2, 4, 5, 7, 9)) {
            MessageId id = MessageId.fromByteArray(ids.get(i).toByteArray());
            same(readAll(reader(id).create()), range(i + 1, 10));
            same(readAll(reader(id).startMessageIdInclusive().create()), range(i, 10));
        }
        Reader<String> latest = reader(MessageId.latest).create();
        same(latest.hasMessageAvailable(), false);
        MessageId last = producer().create().send("10");
        same(latest.readNext(TIMEOUT_S, TimeUnit.SECONDS).getValue(), "10");
        same(latest.getLastMessageIds().get(0).compareTo(last), 0);
        same(readAll(reader(MessageId.latest).startMessageIdInclusive().create()), List.of("10"));
    }

    void table_view() throws Exception {
        Producer<String> producer = producer().create();
        send(producer, 0, 21);
        producer.newMessage().key("key-0").value(null).send();
        send(producer, 21, 40);
        // With a short name, the client's refresh never completes.
        TableView<String> table = client.newTableViewBuilder(Schema.STRING).topic("persistent://public/default/" + topic).create();
        eventually(() -> table.size() == 19 && "39".equals(table.get("key-19")));
        same(table.get("key-7"), "27");
        send(batching().create(), 40, 50);
        table.refreshAsync().get(TIMEOUT_S, TimeUnit.SECONDS);
        same(List.of(table.size(), table.get("key-9")), List.of(20, "49"));
    }

    void seek() throws Exception {
        Producer<String> producer = producer().create();
        var ids = send(producer, 0, 5);
        Thread.sleep(20);
        long between = System.currentTimeMillis();
        var batch = send(batching().create(), 5, 10);
        Consumer<String> consumer = consumer(SubscriptionType.Exclusive).startMessageIdInclusive().subscribe();
        var messages = receive(consumer, 10);
        consumer.acknowledgeCumulative(messages.get(9));
        consumer.seek(ids.get(2));
        same(values(receive(consumer, 8)), range(2, 10));
        same(messages.get(7).getMessageId(), batch.get(2));
        consumer.seek(batch.get(0));
        same(values(receive(consumer, 5)), range(5, 10));
        consumer.seek(batch.get(3));
        same(values(receive(consumer, 2)), range(8, 10));
        consumer.seek(messages.get(7).getMessageId());
        same(values(receive(consumer, 3)), range(7, 10));
        consumer.seek(MessageId.earliest);
        same(next(consumer).getValue(), "0");
        consumer.seek(between);
        same(values(receive(consumer, 5)), range(5, 10));
        consumer.seek(batch.get(1));
        consumer.acknowledgeCumulative(receive(consumer, 4).get(3));
        Consumer<String> exclusive = consumer(SubscriptionType.Exclusive).subscriptionName("after").subscribe();
        MessageId read = reader(ids.get(4)).create().readNext(TIMEOUT_S, TimeUnit.SECONDS).getMessageId();
        for (var target : List.of(Map.entry(batch.get(2), 8), Map.entry(batch.get(0), 6), Map.entry(messages.get(5).getMessageId(), 6), Map.entry(read, 6))) {
            exclusive.seek(target.getKey());
            same(values(receive(exclusive, 10 - target.getValue())), range(target.getValue(), 10));
        }
        Reader<String> reader = reader(MessageId.earliest).create();
        reader.seek(between);
        same(readAll(reader), range(5, 10));
        reader.seek(ids.get(2));
        same(reader.readNext(TIMEOUT_S, TimeUnit.SECONDS).getValue(), "3");
        same(remaining(consumer), List.of());
    }

    // ---- schemas ----

    public static class Order {
        public String item = "lamp";
        public int count = 2;
    }

    static Schema<Order> order(String fields) {
        return Schema.AVRO(SchemaDefinition.<Order>builder().withJsonDef(
            "{'type': 'record', 'name': 'Order', 'namespace': 'Client', 'fields': [%s]}".formatted(fields).replace('\'', '"')).build());
    }

    void avro() throws Exception {
        String item = "{'name': 'item', 'type': 'string'}";
        client.newProducer(order(item)).topic(topic).create().send(new Order());
        client.newProducer(order(item + ", {'name': 'count', 'type': 'int', 'default': 1}")).topic(topic).create().send(new Order());
        fails("IncompatibleSchema", () -> client.newProducer(order("{'name': 'item', 'type': 'long'}")).topic(topic).create());
        fails("IncompatibleSchema", () -> consumer(SubscriptionType.Shared).subscribe());
        Consumer<GenericRecord> consumer = client.newConsumer(Schema.AUTO_CONSUME()).topic(topic).subscriptionName("generic")
            .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe();
        GenericRecord first = next(consumer).getValue(), second = next(consumer).getValue();
        same(List.of(first.getFields().size(), first.getField("item"), second.getField("count")), List.of(1, "lamp", 2));
    }

    void json() throws Exception {
        Consumer<Order> consumer = client.newConsumer(Schema.JSON(Order.class)).topic(topic).subscriptionName("typed").subscribe();
        Order order = new Order();
        order.count = 5;
        client.newProducer(Schema.JSON(Order.class)).topic(topic).create().send(order);
        same(next(consumer).getValue().count, 5);
        Reader<GenericRecord> reader = client.newReader(Schema.AUTO_CONSUME()).topic(topic).startMessageId(MessageId.earliest).create();
        same(reader.readNext(TIMEOUT_S, TimeUnit.SECONDS).getValue().getField("count"), 5);
    }

    /** Sends the value, checks that a consumer gets it and that `other` is rejected, and returns what a reader without a schema gets. */
    <T> GenericRecord exchange(String topic, Schema<T> schema, T value, Schema<?> other) throws Exception {
        Consumer<T> consumer = client.newConsumer(schema).topic(topic).subscriptionName("typed").subscribe();
        client.newProducer(schema).topic(topic).create().send(value);
        same(next(consumer).getValue(), value);
        fails("IncompatibleSchema", () -> client.newProducer(other).topic(topic).create());
        Reader<GenericRecord> reader = client.newReader(Schema.AUTO_CONSUME()).topic(topic).startMessageId(MessageId.earliest).create();
        return reader.readNext(TIMEOUT_S, TimeUnit.SECONDS).getValue();
    }

    void protobuf() throws Exception {
        Schema<Timestamp> schema = Schema.PROTOBUF(Timestamp.class);
        Timestamp time = Timestamp.newBuilder().setSeconds(5).build();
        Consumer<Timestamp> consumer = client.newConsumer(schema).topic(topic).subscriptionName("typed").subscribe();
        client.newProducer(schema).topic(topic).create().send(time);
        same(next(consumer).getValue(), time);
        fails("IncompatibleSchema", () -> producer().create());
        // This one has enums, repeated fields and nested messages.
        client.newProducer(Schema.PROTOBUF(com.google.protobuf.Type.class)).topic(topic + "-nested").create();
    }

    void protobuf_native() throws Exception {
        Timestamp time = Timestamp.newBuilder().setSeconds(5).build();
        same(exchange(topic, Schema.PROTOBUF_NATIVE(Timestamp.class), time, Schema.PROTOBUF_NATIVE(SourceContext.class)).getField("seconds"), 5L);
    }

    void key_value() throws Exception {
        KeyValue<Integer, String> pair = new KeyValue<>(-7, "lamp");
        for (KeyValueEncodingType encoding : KeyValueEncodingType.values())
            same(exchange(topic + encoding, Schema.KeyValue(Schema.INT32, Schema.STRING, encoding), pair, Schema.STRING).getNativeObject(), pair);
    }

    // ---- only for Flotilla ----

    void rejections() throws Exception {
        fails("(?i)transaction", () -> connect(null).enableTransaction(true).build().newTransaction().build().get());
        fails("(?i)geo-replication", () -> producer().create().newMessage().replicationClusters(List.of("west")).value("v").send());
        fails("(?i)geo-replication", () -> consumer(SubscriptionType.Shared).replicateSubscriptionState(true).subscribe());
        fails("(?i)chunk", () -> producer().enableChunking(true).chunkMaxMessageSize(1000).create().send("v".repeat(5000)));
        KeyPair pair = KeyPairGenerator.getInstance("RSA").generateKeyPair();
        String pem = "-----BEGIN PUBLIC KEY-----\n%s\n-----END PUBLIC KEY-----\n".formatted(Base64.getMimeEncoder().encodeToString(pair.getPublic().getEncoded()));
        String key = "data:application/x-pem-file;base64," + Base64.getEncoder().encodeToString(pem.getBytes(StandardCharsets.UTF_8));
        fails("(?i)encrypted", () -> producer().addEncryptionKey("k").defaultCryptoKeyReader(key).create().send("secret"));
        same(readAll(reader(MessageId.earliest).create()), List.of());
        // Pulsar accepts this change, although the old consumers would misread the new messages.
        client.newProducer(Schema.KeyValue(Schema.INT32, Schema.STRING)).topic(topic + "-pair").create();
        fails("IncompatibleSchema", () -> client.newProducer(Schema.KeyValue(Schema.STRING, Schema.STRING)).topic(topic + "-pair").create());
        client.newProducer(Schema.PROTOBUF(Timestamp.class)).topic(topic + "-message").create();
        client.newProducer(Schema.PROTOBUF(SourceContext.class)).topic(topic + "-message").create(); // Any change is accepted.
    }

    void security() throws Exception {
        Consumer<String> consumer = consumer(SubscriptionType.Shared).subscribe();
        producer().create().send("allowed");
        same(next(consumer).getValue(), "allowed");
        fails("Authorization", () -> producer().topic("secret").create().send("denied"));
        fails("Authorization", () -> client.newReader().topic("secret").startMessageId(MessageId.earliest).create());
        try (PulsarClient forger = connect(System.getenv("PULSAR_TOKEN") + "x").build()) {
            fails("Authentication", () -> forger.newProducer().topic(topic).create());
        }
    }

    void node_failures() throws Exception {
        Set<String> received = ConcurrentHashMap.newKeySet();
        consumer(SubscriptionType.Shared).messageListener((consumer, message) -> {
            received.add(message.getValue());
            consumer.acknowledgeAsync(message);
        }).subscribe();
        Producer<String> producer = producer().producerName("billing").enableBatching(true).sendTimeout(0, TimeUnit.SECONDS).create();
        Process kills = new ProcessBuilder("sh", "-ec", System.getenv("COMPAT_KILLS")).start();
        List<CompletableFuture<MessageId>> sent = new ArrayList<>();
        while (!kills.waitFor(2, TimeUnit.MILLISECONDS))
            sent.add(producer.sendAsync("" + sent.size()));
        same(kills.exitValue(), 0);
        CompletableFuture.allOf(sent.toArray(CompletableFuture[]::new)).get(TIMEOUT_S, TimeUnit.SECONDS);
        producer.newMessage().sequenceId(0).value("0").send(); // It gets a receipt only if the client has returned its ticket.
        same(readAll(reader(MessageId.earliest).create()), range(0, sent.size()));
        eventually(() -> received.size() == sent.size());
    }
}

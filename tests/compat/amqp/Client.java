// Tests RabbitMQ's Java client. tests/compat/amqp/README.md describes the features.
import com.rabbitmq.client.*;
import com.rabbitmq.client.AMQP.BasicProperties;
import com.rabbitmq.client.impl.LongStringHelper;
import java.io.IOException;
import java.math.BigDecimal;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.IntStream;

// An instance is a connection with a channel in confirm mode.
public class Client extends Support {
    interface Action { void run(Channel channel) throws Exception; }

    final Connection connection;
    final Channel channel;

    Client(int node) throws Exception {
        this(factory(node).newConnection());
    }

    Client(Connection connection) throws Exception {
        this.connection = connection;
        channel = connection.createChannel();
        channel.confirmSelect();
    }

    static ConnectionFactory factory(int node) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        if (URLS[0].startsWith("amqps")) {
            factory.useSslProtocol(trusting(System.getenv("FLOTILLA_CA_FILE")));
            factory.enableHostnameVerification();
        }
        factory.setUri(URLS[node % URLS.length]);
        factory.setAutomaticRecoveryEnabled(false);
        factory.setChannelRpcTimeout(TIMEOUT_MS);
        return factory;
    }

    static BasicProperties.Builder with() { return new BasicProperties.Builder(); }
    static List<String> numbers(int count) { return IntStream.range(0, count).mapToObj(String::valueOf).toList(); }
    static List<String> bodies(List<Delivery> messages) { return messages.stream().map(m -> new String(m.getBody())).toList(); }
    static LongString text(String value) { return LongStringHelper.asLongString(value); }

    String queue(Map<String, Object> arguments) throws IOException {
        return channel.queueDeclare(newName(), true, false, false, arguments).getQueue();
    }

    String exchange(String type) throws IOException {
        String name = newName();
        channel.exchangeDeclare(name, type);
        return name;
    }

    String bound(String exchange, String key, Map<String, Object> arguments) throws IOException {
        String queue = queue(null);
        channel.queueBind(queue, exchange, key, arguments);
        return queue;
    }

    void publish(String exchange, String key, BasicProperties.Builder properties, String... bodies) throws Exception {
        for (String body : bodies) channel.basicPublish(exchange, key, properties.build(), body.getBytes());
        channel.waitForConfirmsOrDie(TIMEOUT_MS);
    }

    void send(String queue, List<String> bodies) throws Exception {
        publish("", queue, with(), bodies.toArray(String[]::new));
    }

    // Removes the ready messages and returns their bodies.
    List<String> drain(String queue) throws IOException {
        List<String> bodies = new ArrayList<>();
        for (GetResponse m; (m = channel.basicGet(queue, true)) != null;) bodies.add(new String(m.getBody()));
        return bodies;
    }

    GetResponse get(String queue, boolean autoAck) throws Exception {
        GetResponse[] message = {null};
        waitFor(() -> (message[0] = channel.basicGet(queue, autoAck)) != null, "a message");
        return message[0];
    }

    // Returns a list to which the consumer adds its messages.
    List<Delivery> consume(String queue, boolean autoAck) throws IOException {
        List<Delivery> received = new CopyOnWriteArrayList<>();
        channel.basicConsume(queue, autoAck, (tag, message) -> received.add(message), tag -> {});
        return received;
    }

    // Runs the action on a new channel, and returns the code with which the broker closed it, or 0.
    int error(Action action) throws Exception {
        Channel other = connection.createChannel();
        try {
            action.run(other);
            other.basicQos(0);
            other.close();
            return 0;
        } catch (IOException | ShutdownSignalException e) {
            return ((AMQP.Channel.Close) other.getCloseReason().getReason()).getReplyCode();
        }
    }

    void waitUntilDeleted(String queue) throws Exception {
        waitFor(() -> error(c -> c.queueDeclarePassive(queue)) == 404, "the queue's deletion");
    }

    @SuppressWarnings("unchecked")
    static Map<String, Object> lastDeath(GetResponse message) {
        return ((List<Map<String, Object>>) message.getProps().getHeaders().get("x-death")).get(0);
    }

    void testDeclare() throws Exception {
        String queue = queue(Map.of("x-max-length", 5));
        send(queue, numbers(2));
        waitFor(() -> channel.queueDeclare(queue, true, false, false, Map.of("x-max-length", 5L)).getMessageCount() == 2, "the count");
        expect(error(c -> c.queueDeclare(queue, false, false, false, Map.of("x-max-length", 5))), 406);
        expect(error(c -> c.queueBind(queue, "", "key")), 403);
        expect(channel.queuePurge(queue).getMessageCount(), 2);
        channel.queueDeleteNoWait(queue, false, false);
        waitUntilDeleted(queue);
    }

    void testConfirms() throws Exception {
        String queue = queue(Map.of("x-queue-type", "quorum"));
        send(queue, numbers(2000));
        List<Delivery> received = new Client(1).consume(queue, true);
        waitFor(() -> received.size() >= 2000, "all messages");
        expect(bodies(received), numbers(2000));
    }

    void testReturn() throws Exception {
        List<String> returned = new CopyOnWriteArrayList<>();
        channel.addReturnListener(r -> returned.add(r.getReplyCode() + " " + r.getReplyText() + " " + new String(r.getBody())));
        channel.basicPublish("", newName(), true, null, "returned".getBytes());
        send(newName(), List.of("dropped"));
        expect(returned, List.of("312 NO_ROUTE returned"));
    }

    void testDirect() throws Exception {
        String exchange = exchange("direct"), red = bound(exchange, "red", null), green = bound(exchange, "green", null);
        publish(exchange, "red", with(), "1");
        publish(exchange, "green", with().headers(Map.of("CC", List.of("red", "green"))), "2");
        expect(List.of(drain(red), drain(green)), List.of(List.of("1", "2"), List.of("2")));
    }

    void testFanout() throws Exception {
        String exchange = exchange("fanout"), first = bound(exchange, "a", null), second = bound(exchange, "b", null);
        new Client(1).publish(exchange, "ignored", with(), "1");
        expect(List.of(drain(first), drain(second)), List.of(List.of("1"), List.of("1")));
    }

    void testTopic() throws Exception {
        String root = newName(), queue = bound("amq.topic", root + ".#.z", null);
        for (String key : List.of(".z", ".a", ".a.b.z", ".z.a")) publish("amq.topic", root + key, with(), key);
        expect(drain(queue), List.of(".z", ".a.b.z"));
    }

    void testHeaders() throws Exception {
        String exchange = exchange("headers");
        String plain = bound(exchange, "", Map.of("format", "pdf", "x-tenant", "a"));
        String withX = bound(exchange, "", Map.of("x-match", "all-with-x", "format", "pdf", "x-tenant", "a"));
        for (String tenant : List.of("a", "b")) publish(exchange, "", with().headers(Map.of("format", "pdf", "x-tenant", tenant)), tenant);
        publish(exchange, "", with(), "none");
        expect(List.of(drain(plain), drain(withX)), List.of(List.of("a", "b"), List.of("a")));
    }

    void testExchangeBindings() throws Exception {
        String alternate = exchange("fanout"), inner = exchange("fanout"), outer = newName();
        channel.exchangeDeclare(outer, "direct", false, false, Map.of("alternate-exchange", alternate));
        channel.exchangeBind(inner, outer, "in");
        String routed = bound(inner, "", null), unrouted = bound(alternate, "", null);
        publish(outer, "in", with(), "1");
        channel.exchangeDelete(inner);
        publish(outer, "in", with(), "2");
        expect(List.of(drain(routed), drain(unrouted)), List.of(List.of("1"), List.of("2")));
    }

    // Java distinguishes the most header types, so the comparison also checks that each type is preserved.
    void testProperties() throws Exception {
        Date time = new Date(1700000000000L);
        Map<String, Object> headers = new HashMap<>(Map.of("byte", (byte) -1, "short", (short) 2, "int", 3, "long", Long.MIN_VALUE,
            "float", 0.1f, "double", 0.1, "decimal", new BigDecimal("3.14"), "time", time, "flag", true, "text", text("7")));
        headers.putAll(Map.of("array", List.of(1, text("a")), "table", Map.of("a", 1L), "empty", text("")));
        headers.put("void", null);
        BasicProperties.Builder properties = with().contentType("text/plain").contentEncoding("utf-8").headers(headers).deliveryMode(1)
            .priority(255).correlationId("c").replyTo("r").expiration("600000").messageId("m").timestamp(time).type("t").appId("a")
            .userId(factory(0).getUsername()).clusterId("cluster");
        String queue = queue(null);
        publish("", queue, properties, "");
        expect(get(queue, true).getProps(), properties.build());
        publish("", queue, with().headers(Map.of("bytes", new byte[] {0, -1})), "");
        expect(get(queue, true).getProps().getHeaders().get("bytes"), new byte[] {0, -1});
    }

    // The limit is shared by the channel's consumers.
    void testPrefetch() throws Exception {
        String first = queue(null), second = queue(null);
        send(first, numbers(2));
        send(second, numbers(5));
        channel.basicQos(3, true);
        List<Delivery> fromFirst = consume(first, false);
        waitFor(() -> fromFirst.size() >= 2, "the first queue's messages");
        List<Delivery> fromSecond = consume(second, false);
        waitFor(() -> fromSecond.size() >= 1, "one more message");
        channel.basicAck(fromFirst.get(0).getEnvelope().getDeliveryTag(), false);
        waitFor(() -> fromSecond.size() >= 2, "a message after the acknowledgement");
        expect(new Client(1).drain(second), List.of("2", "3", "4"));
    }

    void testRequeue() throws Exception {
        String queue = queue(null);
        send(queue, numbers(3));
        get(queue, false);
        get(queue, false);
        channel.basicRecover();
        GetResponse first = get(queue, true);
        expect(List.of(new String(first.getBody()), first.getEnvelope().isRedeliver()), List.of("0", true));
        expect(drain(queue), List.of("1", "2"));
        expect(error(c -> c.basicAck(1, false)), 406);
    }

    void testTtl() throws Exception {
        String dead = queue(null);
        String queue = queue(Map.of("x-message-ttl", 1L << 33, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", dead));
        publish("", queue, with().expiration("50"), "expires");
        send(queue, List.of("stays"));
        expect(lastDeath(get(dead, true)).get("original-expiration"), text("50"));
        expect(drain(queue), List.of("stays"));
    }

    void testDeadLetter() throws Exception {
        String exchange = exchange("fanout"), dead = bound(exchange, "", null);
        String queue = queue(Map.of("x-queue-type", "quorum", "x-delivery-limit", 2, "x-dead-letter-exchange", exchange));
        send(queue, List.of("poison"));
        for (int attempt = 0; attempt < 3; attempt++) channel.basicReject(get(queue, false).getEnvelope().getDeliveryTag(), true);
        Map<String, Object> death = lastDeath(get(dead, true));
        expect(List.of(death.get("queue"), death.get("reason"), death.get("count")), List.of(text(queue), text("delivery_limit"), 1L));
        expect(drain(queue), List.of());
    }

    void testPriority() throws Exception {
        String queue = queue(Map.of("x-max-priority", 10));
        for (int priority : new int[] {1, 10, 0, 3}) publish("", queue, with().priority(priority), String.valueOf(priority));
        expect(drain(queue), List.of("10", "3", "1", "0"));
    }

    void testMaxLength() throws Exception {
        String exchange = exchange("fanout"), dead = bound(exchange, "", null);
        String queue = queue(Map.of("x-max-length", 1, "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", exchange));
        send(queue, List.of("accepted"));
        channel.basicPublish("", queue, null, "rejected".getBytes());
        expect(channel.waitForConfirms(TIMEOUT_MS), false);
        expect(List.of(new String(get(dead, true).getBody()), drain(queue)), List.of("rejected", List.of("accepted")));
    }

    void testExclusive() throws Exception {
        Client owner = new Client(1);
        String queue = owner.channel.queueDeclare(newName(), false, true, false, null).getQueue();
        expect(error(c -> c.queueBind(queue, "amq.fanout", "")), 405);
        send(queue, List.of("for the owner"));
        expect(owner.drain(queue), List.of("for the owner"));
        owner.connection.close();
        waitUntilDeleted(queue);
    }

    void testAutoDelete() throws Exception {
        String queue = channel.queueDeclare().getQueue();
        expect(error(c -> c.basicConsume(queue, new DefaultConsumer(c))), 0);
        waitUntilDeleted(queue);
    }

    void testReplyTo() throws Exception {
        String queue = queue(null);
        Channel server = new Client(1).channel;
        server.basicConsume(queue, true, (tag, request) -> server.basicPublish("", request.getProperties().getReplyTo(),
            with().correlationId(request.getProperties().getCorrelationId()).build(), request.getBody()), tag -> {});
        RpcClient client = new RpcClient(new RpcClientParams().channel(channel).exchange("").routingKey(queue).timeout(TIMEOUT_MS));
        for (String request : numbers(3)) expect(client.stringCall(request), request);
    }

    void testTransactions() throws Exception {
        String queue = queue(null);
        Channel transacted = connection.createChannel();
        transacted.txSelect();
        transacted.basicPublish("", queue, null, "rolled back".getBytes());
        transacted.txRollback();
        transacted.basicPublish("", queue, null, "committed".getBytes());
        expect(drain(queue), List.of());
        transacted.txCommit();
        expect(drain(queue), List.of("committed"));
        expect(error(c -> { c.txSelect(); c.confirmSelect(); }), 406);
    }

    void testLarge() throws Exception {
        String queue = queue(null);
        byte[] body = new byte[5 << 20];
        new Random(1).nextBytes(body);
        channel.basicPublish("", queue, null, body);
        expect(new Client(1).get(queue, true).getBody(), body);
        expect(error(c -> c.basicPublish("", queue, null, new byte[(16 << 20) + 1])), 406);
    }

    void testCancel() throws Exception {
        String queue = queue(null);
        CompletableFuture<String> cancelled = new CompletableFuture<>();
        String consumer = channel.basicConsume(queue, (tag, message) -> {}, cancelled::complete);
        new Client(1).channel.queueDelete(queue);
        expect(cancelled.get(TIMEOUT_MS, TimeUnit.MILLISECONDS), consumer);
    }

    // ---- only for Flotilla ----

    // Publishes the next 20 numbers, and adds them to the list when all are confirmed.
    void sendMore(String queue, List<String> confirmed) throws Exception {
        List<String> next = numbers(confirmed.size() + 20).subList(confirmed.size(), confirmed.size() + 20);
        send(queue, next);
        confirmed.addAll(next);
    }

    void testKillLeader() throws Exception {
        String queue = queue(null);
        int leader = leaderOf(queue);
        Client client = new Client(leader + 1);
        List<Delivery> received = client.consume(queue, false);
        List<String> confirmed = new ArrayList<>();
        client.sendMore(queue, confirmed);
        Process killer = nodes("kill", String.valueOf(leader));
        while (killer.isAlive()) client.sendMore(queue, confirmed);
        expect(killer.exitValue(), 0);
        client.sendMore(queue, confirmed);
        waitFor(() -> received.size() >= confirmed.size(), "all messages");
        expect(bodies(received), confirmed);
        expect(received.stream().anyMatch(m -> m.getEnvelope().isRedeliver()), false);
    }

    // The client's automatic recovery moves the connection and its consumer to another node.
    void testKillNode() throws Exception {
        String queue = queue(null);
        ConnectionFactory factory = factory(0);
        factory.setAutomaticRecoveryEnabled(true);
        factory.setNetworkRecoveryInterval(100);
        List<Address> addresses = new ArrayList<>();
        for (int node = 0; node < URLS.length; node++) addresses.add(new Address(factory(node).getHost(), factory(node).getPort()));
        Client client = new Client(factory.newConnection(addresses));
        int port = client.connection.getPort();
        List<Delivery> received = client.consume(queue, false);
        client.send(queue, numbers(100));
        waitFor(() -> received.size() >= 100, "all messages");
        expect(nodes("kill", String.valueOf(addresses.stream().map(Address::getPort).toList().indexOf(port))).waitFor(), 0);
        waitFor(() -> received.size() >= 200, "the redeliveries");
        expect(bodies(received).subList(100, 200), numbers(100));
        client.send(queue, List.of("after the recovery"));
        waitFor(() -> bodies(received).contains("after the recovery"), "a new message");
    }

    void testAmqps() throws Exception {
        String exchange = exchange("topic"), queue = bound(exchange, "#", null);
        publish(exchange, "key", with(), "secret");
        expect(new Client(1).drain(queue), List.of("secret"));
    }

    void testPassword() throws Exception {
        ConnectionFactory factory = factory(0);
        factory.setPassword("wrong");
        try {
            factory.newConnection();
        } catch (AuthenticationFailureException e) {
            return;
        }
        throw new AssertionError("the login succeeded");
    }

    void testAcls() throws Exception {
        expect(error(c -> c.queueDeclare("forbidden", true, false, false, null)), 403);
        expect(error(c -> c.basicPublish("amq.fanout", "", null, new byte[0])), 403);
    }

    public static void main(String[] arguments) throws Exception {
        runFeatures(Client.class, () -> new Client(0));
    }
}

// The torture test's driver for RabbitMQ's Java client. tests/torture/queues/java_amqp.h describes what it checks.
//
// It reads the commands "check" and "finish", and answers each with a line that begins with "ok" or "error".
import com.rabbitmq.client.*;
import com.rabbitmq.client.impl.DefaultExceptionHandler;
import java.io.*;
import java.nio.file.*;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.function.BooleanSupplier;
import javax.net.ssl.*;

public class AmqpDriver {
    static final int CALL_TIMEOUT_MS = 10_000, PROGRESS_TIMEOUT_MS = 60_000, PAUSE_MS = 100;

    static String[] arguments;
    static List<Address> nodes;
    static String exchange, routedQueue;
    static final AtomicReference<String> firstError = new AtomicReference<>();
    static final AtomicLong rounds = new AtomicLong(), recoveries = new AtomicLong();
    static final Set<String> required = ConcurrentHashMap.newKeySet(), forbidden = ConcurrentHashMap.newKeySet(),
                             received = ConcurrentHashMap.newKeySet();
    static volatile boolean isFinishing;

    static ConnectionFactory newFactory() throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setRequestedHeartbeat(3);
        factory.setConnectionTimeout(CALL_TIMEOUT_MS);
        if (arguments.length == 3)
            return factory;
        KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
        trusted.load(null);
        trusted.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(arguments[3])));
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(trusted);
        SSLContext tls = SSLContext.getInstance("TLS");
        tls.init(null, trust.getTrustManagers(), null);
        factory.useSslProtocol(tls);
        factory.setUsername(arguments[4]);
        factory.setPassword(Files.readString(Path.of(arguments[5])).strip());
        return factory;
    }

    /** A consumer that relies on the client's default recovery of its connection and its declarations. */
    static class Subscriber {
        final Channel channel;
        final String kind;
        final AtomicLong deliveries = new AtomicLong();

        Subscriber(String kind) throws Exception {
            ConnectionFactory factory = newFactory();
            factory.setExceptionHandler(new DefaultExceptionHandler() {
                @Override
                public void handleTopologyRecoveryException(Connection connection, Channel channel, TopologyRecoveryException e) {
                    System.err.println(kind + ": " + e); // The check fails unless another recovery follows.
                }
            });
            Connection connection = factory.newConnection(nodes);
            ((Recoverable) connection).addRecoveryListener(new RecoveryListener() {
                public void handleRecovery(Recoverable recovered) { recoveries.incrementAndGet(); }
                public void handleRecoveryStarted(Recoverable recovering) {}
            });
            this.kind = kind;
            channel = connection.createChannel();
            subscribe();
        }

        void subscribe() throws IOException {
            String name = exchange + "." + kind;
            channel.exchangeDeclare(name, "fanout", false, true, null);
            String queue = kind.equals("generated") ? channel.queueDeclare().getQueue()
                : channel.queueDeclare(name, kind.equals("durable"), kind.equals("exclusive"), true, null).getQueue();
            channel.queueBind(queue, name, "");
            channel.exchangeBind(name, exchange, "#");
            channel.basicConsume(queue, true, (tag, message) -> deliveries.incrementAndGet(), this::onCancelled);
        }

        // A transient queue stays on the node of an earlier connection, and ends with that node, as in RabbitMQ.
        void onCancelled(String tag) {
            if (!kind.equals("transient"))
                firstError.compareAndSet(null, "the broker has cancelled the consumer of the " + kind + " queue");
            try {
                subscribe();
            } catch (IOException | AlreadyClosedException e) {
                System.err.println(kind + ": " + e);
            }
        }
    }

    /** A channel to one node, which is opened again after a failure. */
    static class Link {
        interface Call { void run(Channel channel) throws Exception; }

        final Address node;
        Channel channel;

        Link(Address node) { this.node = node; }

        /** Returns false if the call has failed, and may still take effect. */
        boolean attempt(Call call) {
            try {
                if (channel == null) {
                    ConnectionFactory factory = newFactory();
                    factory.setAutomaticRecoveryEnabled(false);
                    factory.setChannelRpcTimeout(CALL_TIMEOUT_MS);
                    channel = factory.newConnection(List.of(node)).createChannel();
                    channel.confirmSelect();
                }
                call.run(channel);
                return true;
            } catch (Exception e) {
                if (channel != null)
                    channel.getConnection().abort(PAUSE_MS);
                channel = null;
                return false;
            }
        }
    }

    enum State { CHANGING, BOUND, UNBOUND }
    record Binding(String key, State state) {}
    static volatile Binding binding = new Binding("none", State.CHANGING);

    // Each key is bound and unbound once. After a failed call its state is unknown, so the next key follows.
    static void changeBindings() throws InterruptedException {
        List<Link> links = nodes.stream().map(Link::new).toList();
        for (long round = 0; !isFinishing; round++) {
            String key = Long.toString(round);
            for (State state : List.of(State.BOUND, State.UNBOUND)) {
                binding = new Binding(key, State.CHANGING);
                boolean hasChanged = links.get(ThreadLocalRandom.current().nextInt(links.size())).attempt(channel -> {
                    if (state == State.BOUND)
                        channel.queueBind(routedQueue, exchange, key);
                    else
                        channel.queueUnbind(routedQueue, exchange, key);
                });
                if (hasChanged)
                    binding = new Binding(key, state);
                Thread.sleep(3 * PAUSE_MS);
                if (!hasChanged)
                    break;
                rounds.incrementAndGet();
            }
        }
    }

    static void publish(Link link) throws InterruptedException {
        for (long number = 0; !isFinishing; number++, Thread.sleep(PAUSE_MS / 2)) {
            Binding before = binding;
            String body = link.node + "/" + number;
            if (before.state() == State.UNBOUND)
                forbidden.add(body);
            boolean isConfirmed = link.attempt(channel -> {
                channel.basicPublish(exchange, before.key(), null, body.getBytes());
                channel.waitForConfirmsOrDie(CALL_TIMEOUT_MS);
            });
            if (isConfirmed && before.state() == State.BOUND && binding == before)
                required.add(body);
        }
    }

    static void consumeRouted() throws Exception {
        Channel channel = newFactory().newConnection(nodes).createChannel();
        channel.exchangeDeclare(exchange, "topic", true);
        channel.queueDeclare(routedQueue, true, false, false, null);
        channel.basicConsume(routedQueue, (tag, message) -> {
            received.add(new String(message.getBody()));
            try {
                channel.basicAck(message.getEnvelope().getDeliveryTag(), false);
            } catch (IOException | AlreadyClosedException e) {
                System.err.println("ack: " + e); // The message comes again after the recovery.
            }
        }, tag -> firstError.compareAndSet(null, "the broker has cancelled the consumer of " + routedQueue));
    }

    static void await(BooleanSupplier condition, String otherwise) throws InterruptedException {
        for (long end = System.currentTimeMillis() + PROGRESS_TIMEOUT_MS; firstError.get() == null && !condition.getAsBoolean();
             Thread.sleep(PAUSE_MS))
            if (System.currentTimeMillis() > end)
                firstError.compareAndSet(null, otherwise);
    }

    static void check(List<Subscriber> subscribers) throws InterruptedException {
        long roundsBefore = rounds.get();
        List<Long> before = subscribers.stream().map(subscriber -> subscriber.deliveries.get()).toList();
        await(() -> rounds.get() > roundsBefore, "no binding has changed");
        for (Subscriber s : subscribers)
            await(() -> s.deliveries.get() > before.get(subscribers.indexOf(s)), "the " + s.kind + " queue's consumer has not recovered");
    }

    static void finish() throws InterruptedException {
        isFinishing = true;
        await(() -> received.containsAll(required), "a confirmed message has missed a binding");
        if (!Collections.disjoint(forbidden, received))
            firstError.compareAndSet(null, "a message was routed by a binding that had been removed");
    }

    public static void main(String[] commandLine) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> {
            e.printStackTrace();
            System.exit(1); // The client's threads would keep the process alive.
        });
        arguments = commandLine;
        nodes = List.of(Address.parseAddresses(arguments[0]));
        exchange = arguments[1];
        routedQueue = arguments[2];
        consumeRouted();
        List<Subscriber> subscribers = new ArrayList<>();
        for (String kind : List.of("generated", "exclusive", "transient", "durable"))
            subscribers.add(new Subscriber(kind));
        ExecutorService threads = Executors.newCachedThreadPool();
        threads.submit(() -> { changeBindings(); return null; });
        for (Address node : nodes)
            threads.submit(() -> { publish(new Link(node)); return null; });

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String command; (command = input.readLine()) != null;) {
            check(subscribers);
            if (command.equals("finish"))
                finish();
            System.out.println(firstError.get() != null ? "error: " + firstError.get()
                : String.format("ok: %d changes of bindings, %d messages that had to arrive, %d that had to be dropped, %d recoveries",
                                rounds.get(), required.size(), forbidden.size(), recoveries.get()));
        }
        System.exit(0);
    }
}

// jnats' connections; driver.py defines the commands.
import io.nats.client.*;
import io.nats.client.api.*;
import io.nats.client.impl.Headers;
import java.io.*;
import java.net.URI;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.Collectors;
import javax.net.ssl.*;

public class Client implements ErrorListener {
    static final Duration TIMEOUT = Duration.ofSeconds(10);

    final Queue<String> received = new ConcurrentLinkedQueue<>(), errors = new ConcurrentLinkedQueue<>();
    final Map<String, Message> fetched = new ConcurrentHashMap<>();
    Connection nc;
    JetStreamManagement management;
    ConsumerContext consumer;

    static String join(String separator, Collection<?> values) {
        return values.stream().map(String::valueOf).collect(Collectors.joining(separator));
    }

    static Headers headers(String word) {
        var headers = new Headers();
        Arrays.stream(word.split(",")).map(h -> h.split("=")).filter(h -> h.length == 2).forEach(h -> headers.add(h[0], h[1]));
        return headers;
    }

    static String describe(Message m) {
        var headers = new ArrayList<String>();
        if (m.hasHeaders())
            m.getHeaders().forEach((name, values) -> headers.add(name + "=" + join("+", values)));
        String text = m.getSubject() + "|" + new String(m.getData()) + "|" + join(",", headers);
        if (!m.isJetStream())
            return text;
        var d = m.metaData();
        return join("|", List.of(text, d.getStream(), d.getConsumer(), d.streamSequence(), d.consumerSequence(), d.deliveredCount(),
                                 d.pendingCount(), d.timestamp().toEpochSecond()));
    }

    static SSLContext tls() throws Exception {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        try (var file = new FileInputStream(System.getenv("FLOTILLA_CA_FILE"))) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    @Override
    public void errorOccurred(Connection connection, String error) {
        errors.add(error);
    }

    void onMessage(Message m) {
        received.add(describe(m));
        if (m.isJetStream())
            m.ack();
        else if (m.getReplyTo() != null)
            nc.publish(m.getReplyTo(), m.getHeaders(), m.getData());
    }

    void run(String command, String[] w, List<Object> result) throws Exception {
        switch (command) {
            case "connect" -> {
                var options = Options.builder().server(w[0]).connectionTimeout(TIMEOUT).errorListener(this).reportNoResponders();
                if (w.length > 1)
                    options.userInfo(w[1], w[2]).sslContext(tls());
                nc = Nats.connect(options.build());
                management = nc.jetStreamManagement();
            }
            case "port" -> result.add(new URI(nc.getConnectedUrl()).getPort());
            case "subscribe" -> {
                var dispatcher = nc.createDispatcher();
                var subscription = w[1].equals("-") ? dispatcher.subscribe(w[0], this::onMessage)
                                                    : dispatcher.subscribe(w[0], w[1], this::onMessage);
                if (!w[2].equals("0"))
                    dispatcher.unsubscribe(subscription, Integer.parseInt(w[2]));
                nc.flush(TIMEOUT);
            }
            case "publish" -> {
                Arrays.stream(w).skip(2).forEach(body -> nc.publish(w[0], headers(w[1]), body.getBytes()));
                nc.flush(TIMEOUT);
            }
            case "request" -> result.add(describe(nc.requestWithTimeout(w[0], headers(w[1]), w[2].getBytes(), TIMEOUT).get()));
            case "received" -> result.addAll(received);
            case "errors" -> result.addAll(errors);
            case "drain" -> nc.drain(TIMEOUT).get();
            case "close" -> nc.close();
            default -> runManagement(command, w, result);
        }
    }

    void runManagement(String command, String[] w, List<Object> result) throws Exception {
        switch (command) {
            case "add-stream" -> management.addStream(StreamConfiguration.instance(w[0]));
            case "update-stream" -> management.updateStream(StreamConfiguration.instance(w[0]));
            case "purge-stream" -> management.purgeStream(w[0]);
            case "delete-stream" -> management.deleteStream(w[0]);
            case "streams" -> result.addAll(management.getStreamNames());
            case "stream" -> {
                var info = management.getStreamInfo(w[0]);
                var state = info.getStreamState();
                Collections.addAll(result, state.getMsgCount(), state.getFirstSequence(), state.getLastSequence(), state.getConsumerCount());
                result.addAll(info.getConfiguration().getSubjects());
            }
            case "add-consumer" -> management.addOrUpdateConsumer(w[0], ConsumerConfiguration.builder().json(w[1]).build());
            case "delete-consumer" -> management.deleteConsumer(w[0], w[1]);
            case "consumers" -> result.addAll(management.getConsumerNames(w[0]));
            case "consumer" -> {
                var info = management.getConsumerInfo(w[0], w[1]);
                Collections.addAll(result, info.getNumPending(), info.getNumAckPending(), info.getConsumerConfiguration().getMaxDeliver(),
                    info.getNumWaiting());
            }
            default -> runJetStream(management.jetStream(), command, w, result);
        }
    }

    void runJetStream(JetStream js, String command, String[] w, List<Object> result) throws Exception {
        switch (command) {
            case "store" -> {
                var ack = js.publish(w[0], headers(w[1]), w[2].getBytes());
                Collections.addAll(result, ack.getStream(), ack.getSeqno(), ack.isDuplicate());
            }
            case "store-async" -> Arrays.stream(w).skip(1).map(body -> js.publishAsync(w[0], body.getBytes())).toList()
                .forEach(future -> result.add(future.handle((ack, error) -> error == null ? ack.getSeqno() : 0).join()));
            case "bucket" -> {
                nc.keyValueManagement().create(KeyValueConfiguration.builder().name(w[0]).maxHistoryPerKey(2).build());
                var kv = nc.keyValue(w[0]);
                kv.update("a", "2".getBytes(), kv.create("a", "1".getBytes()));
                kv.put("a", "3");
                try {
                    kv.update("a", "stale".getBytes(), 2);
                } catch (JetStreamApiException expected) {
                }
                kv.put("b", "1");
                kv.purge("b");
                Collections.addAll(result, kv.get("a").getValueAsString(), kv.get("a").getRevision());
                kv.history("a").forEach(entry -> result.add(entry.getValueAsString()));
                result.addAll(kv.keys());
            }
            case "objects" -> {
                nc.objectStoreManagement().create(ObjectStoreConfiguration.builder(w[0]).build());
                var store = nc.objectStore(w[0]);
                for (var key : List.of("a", "a", "b"))
                    store.put(key, new byte[Integer.parseInt(w[1])]);
                store.delete("b");
                store.seal();
                var out = new ByteArrayOutputStream();
                store.get("a", out);
                result.add(out.size());
                store.getList().forEach(info -> result.add(info.getObjectName()));
            }
            case "bind" -> consumer = js.getConsumerContext(w[0], w[1]);
            case "fetch" -> {
                try (var batch = consumer.fetch(FetchConsumeOptions.builder().maxMessages(Integer.parseInt(w[0])).expiresIn(1000).build())) {
                    for (Message m; (m = batch.nextMessage()) != null;) {
                        fetched.put(new String(m.getData()), m);
                        result.add(describe(m));
                    }
                }
            }
            case "push" -> js.subscribe(w[1], w[3].equals("-") ? null : w[3], nc.createDispatcher(), this::onMessage, false,
                                        PushSubscribeOptions.builder().stream(w[0]).durable(w[2].equals("-") ? null : w[2]).build());
            case "ordered" -> {
                MessageHandler handler = m -> received.add(describe(m));
                if (w[2].equals("push"))
                    js.subscribe(w[1], nc.createDispatcher(), handler, false, PushSubscribeOptions.builder().stream(w[0]).ordered(true)
                        .configuration(ConsumerConfiguration.builder().idleHeartbeat(1000).build()).build());
                else
                    js.getStreamContext(w[0]).createOrderedConsumer(new OrderedConsumerConfiguration().filterSubject(w[1]))
                        .consume(ConsumeOptions.builder().expiresIn(2000).build(), handler);
            }
            case "consume" -> consumer.consume(ConsumeOptions.builder().expiresIn(4000).build(), this::onMessage);
            case "ack" -> fetched.get(w[0]).ackSync(TIMEOUT);
            case "nak" -> fetched.get(w[0]).nak();
            case "delay" -> fetched.get(w[0]).nakWithDelay(Duration.ofHours(1));
            case "term" -> fetched.get(w[0]).term();
            case "progress" -> fetched.get(w[0]).inProgress();
            default -> throw new IllegalArgumentException(command);
        }
    }

    void respond(String[] words) {
        try {
            var result = new ArrayList<Object>();
            run(words[1], Arrays.copyOfRange(words, 3, words.length), result);
            System.out.println(words[0] + " ok " + join(" ", result));
        } catch (Exception e) {
            System.out.println(words[0] + " error " + e);
        }
    }

    public static void main(String[] arguments) {
        var clients = new ConcurrentHashMap<String, Client>();
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" "))
            .forEach(words -> threads.execute(() -> clients.computeIfAbsent(words[2], name -> new Client()).respond(words)));
        System.exit(0);
    }
}

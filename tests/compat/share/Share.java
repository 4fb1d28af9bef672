// Kafka's share consumers, a producer, an admin client and Kafka's tools in one JVM; driver.py defines the commands.
import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;

public class Share {
    record Member(KafkaShareConsumer<String, String> consumer, Map<String, ConsumerRecord<String, String>> records) {}

    static class ToolExit extends Error {}

    static final PrintStream RESPONSES = System.out;
    static final Map<String, Member> members = new ConcurrentHashMap<>();
    static Admin admin;

    static Properties settings(Map<String, Object> more) throws IOException {
        var settings = new Properties();
        if (System.getenv("COMPAT_SECURITY") != null) {
            try (var file = new FileReader(System.getenv("COMPAT_SECURITY") + "/java.properties")) {
                settings.load(file);
            }
        }
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP"));
        settings.putAll(more);
        return settings;
    }

    static Member open(String group, String topic, String mode, int limit) throws IOException {
        var settings = settings(Map.of("group.id", group, "share.acknowledgement.mode", mode));
        if (limit > 0)
            settings.putAll(Map.of("max.poll.records", limit, "share.acquire.mode", "record_limit"));
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return new Member(consumer, new HashMap<>());
    }

    static void produce(String topic, String codec, String ending, List<String> values) throws Exception {
        var settings = settings(Map.of("compression.type", codec, "linger.ms", 10_000));
        boolean transactional = !ending.equals("plain");
        if (transactional)
            settings.put("transactional.id", topic);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            if (transactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            var sends = new ArrayList<Future<RecordMetadata>>();
            for (String value : values) {
                String[] parts = value.split("-");
                sends.add(producer.send(new ProducerRecord<>(topic, Integer.valueOf(parts[0]), parts[1], value)));
            }
            producer.flush();
            for (var send : sends)
                send.get();
            if (ending.equals("commit"))
                producer.commitTransaction();
            else if (ending.equals("abort"))
                producer.abortTransaction();
        }
    }

    static void configure(String group, List<String> settings) throws Exception {
        var changes = settings.stream().map(setting -> setting.split("="))
            .map(pair -> new AlterConfigOp(new ConfigEntry(pair[0], pair[1]), AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes)).all().get();
    }

    // Tools write to the JVM's standard streams, so only one runs at a time.
    static synchronized String tool(String name, List<String> arguments) throws Exception {
        var output = new ByteArrayOutputStream();
        var status = new CompletableFuture<Integer>();
        PrintStream errors = System.err;
        Exit.setShutdownHookAdder((hook, action) -> {});
        Exit.setExitProcedure((code, message) -> {
            status.complete(code);
            throw new ToolExit();
        });
        System.setOut(new PrintStream(output));
        System.setErr(System.out);
        try {
            Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments.toArray(String[]::new));
        } catch (InvocationTargetException e) {
            if (!(e.getCause() instanceof ToolExit))
                throw new IOException(e.getCause() + " " + output);
        } finally {
            System.setErr(errors);
        }
        if (status.getNow(0) != 0)
            throw new IOException(output.toString());
        return output.toString();
    }

    static List<String> run(String command, String name, List<String> words) throws Exception {
        var result = new ArrayList<String>();
        Member member = members.get(name);
        switch (command) {
            case "open" -> members.put(name, open(words.get(0), words.get(1), words.get(2), Integer.parseInt(words.get(3))));
            case "poll" -> member.consumer.poll(Duration.ofMillis(500)).forEach(record -> {
                member.records.put(record.value(), record);
                result.add(record.value() + "=" + record.deliveryCount().orElseThrow());
            });
            case "ack" -> words.stream().skip(1).forEach(value -> member.consumer.acknowledge(
                member.records.get(value), AcknowledgeType.valueOf(words.get(0).toUpperCase(Locale.ROOT))));
            case "commit" -> member.consumer.commitSync().forEach((partition, error) ->
                result.add(partition.partition() + "=" + error.map(e -> e.getClass().getSimpleName()).orElse("ok")));
            case "close" -> members.remove(name).consumer.close();
            case "create" -> admin.createTopics(List.of(
                new NewTopic(name, Optional.of(Integer.valueOf(words.get(0))), Optional.empty()))).all().get();
            case "configure" -> configure(name, words);
            case "produce" -> produce(name, words.get(0), words.get(1), words.subList(2, words.size()));
            case "lag" -> admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).all().get().get(name)
                .values().forEach(info -> result.add(String.valueOf(info == null ? -1 : info.lag().orElse(-1L))));
            case "tool" -> result.add(tool(name, words));
            default -> throw new IllegalArgumentException(command);
        }
        return result;
    }

    static void respond(List<String> words) {
        String response;
        try {
            response = "ok " + String.join(" ", run(words.get(1), words.get(2), words.subList(3, words.size())));
        } catch (Throwable e) {
            response = "error " + e + (e.getCause() == null ? "" : " " + e.getCause());
        }
        RESPONSES.println(words.get(0) + " " + response.replaceAll("\\s+", " "));
    }

    public static void main(String[] arguments) throws IOException {
        admin = Admin.create(settings(Map.of()));
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines()
            .forEach(line -> threads.execute(() -> respond(List.of(line.split(" ")))));
        System.exit(0);
    }
}

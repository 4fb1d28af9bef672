// Produces a backlog and drains it with share consumers, in rounds; share.py defines the arguments and the output.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.CyclicBarrier;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Share {
    static String bootstrap, name;
    static int partitions, backlog, limit;
    static CyclicBarrier barrier;
    static final BitSet seen = new BitSet();
    static volatile int received; // In this round.

    static void check(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    static synchronized void count(ConsumerRecords<byte[], byte[]> records) {
        for (var record : records) {
            int index = Math.toIntExact(record.offset() * partitions + record.partition());
            if (seen.get(index))
                throw new IllegalStateException("delivered twice: " + record);
            seen.set(index);
        }
        int before = received;
        received = before + records.count();
        for (int mark : new int[] {backlog / 10, backlog / 10 * 9}) {
            if (before < mark && received >= mark)
                System.out.println(System.nanoTime() + " " + received);
        }
    }

    static void consume() {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "group.id", name));
        if (limit > 0)
            settings.putAll(Map.of("max.poll.records", limit, "share.acquire.mode", "record_limit"));
        try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> check(error));
            consumer.subscribe(List.of(name));
            while (true) {
                barrier.await();
                while (received < backlog)
                    count(consumer.poll(Duration.ofMillis(100)));
                consumer.commitSync();
                barrier.await();
            }
        } catch (Exception e) {
            check(e);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> check(error));
        bootstrap = arguments[0];
        name = arguments[1];
        partitions = Integer.parseInt(arguments[2]);
        int consumers = Integer.parseInt(arguments[3]);
        byte[] value = new byte[Integer.parseInt(arguments[4])];
        backlog = Integer.parseInt(arguments[5]);
        limit = Integer.parseInt(arguments[6]);

        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var admin = Admin.create(settings)) {
            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), List.of(earliest))).all().get();
        }
        barrier = new CyclicBarrier(consumers + 1);
        for (int i = 0; i < consumers; i++)
            new Thread(Share::consume).start();
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        while (true) {
            for (int i = 0; i < backlog; i++)
                producer.send(new ProducerRecord<>(name, i % partitions, null, value), (metadata, error) -> check(error));
            producer.flush();
            received = 0;
            barrier.await();
            barrier.await();
        }
    }
}

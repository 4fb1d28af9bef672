// Sends persistent messages of 1 KiB to a new queue with Qpid JMS, and consumes them. ../measure.py describes the interface.
// The arguments are "async WINDOW" or "sync THREADS".
import jakarta.jms.*;
import java.util.ArrayList;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.qpid.jms.JmsConnectionFactory;

public class JmsLoad {
    static final int SIZE = 1024, BACKLOG_MAX = 20_000;
    static final Semaphore backlog = new Semaphore(BACKLOG_MAX);
    static final AtomicLong received = new AtomicLong();

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static Session connect() throws JMSException {
        var url = java.net.URI.create(System.getenv("AMQP_URL").split(",")[0]);
        Connection connection = new JmsConnectionFactory("amqp://" + url.getHost() + ":" + url.getPort()).createConnection();
        connection.setExceptionListener(JmsLoad::fail);
        connection.start();
        return connection.createSession(Session.AUTO_ACKNOWLEDGE);
    }

    static class Sender implements CompletionListener {
        final Session session = connect();
        final MessageProducer producer;
        final Semaphore window; // Null for synchronous sends.
        final byte[] body = new byte[SIZE];

        Sender(String queue, Semaphore window) throws JMSException {
            this.window = window;
            producer = session.createProducer(session.createQueue(queue));
            producer.setDeliveryMode(DeliveryMode.PERSISTENT);
            new Random().nextBytes(body);
        }

        public void onCompletion(Message message) { window.release(); }
        public void onException(Message message, Exception error) { fail(error); }

        void sendUntil(long endNs) {
            try {
                while (System.nanoTime() < endNs) {
                    backlog.acquire();
                    BytesMessage message = session.createBytesMessage();
                    message.writeBytes(body);
                    if (window == null) {
                        producer.send(message);
                    } else {
                        window.acquire();
                        producer.send(message, this);
                    }
                }
            } catch (Exception error) {
                fail(error);
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((_, error) -> fail(error));
        String queue = "bench-" + ProcessHandle.current().pid();
        Session session = connect();
        session.createConsumer(session.createQueue(queue)).setMessageListener(_ -> {
            received.incrementAndGet();
            backlog.release();
        });
        boolean isAsync = arguments[0].equals("async");
        int count = Integer.parseInt(arguments[1]);
        var senders = new ArrayList<Sender>();
        for (int i = 0; i < (isAsync ? 1 : count); i++)
            senders.add(new Sender(queue, isAsync ? new Semaphore(count) : null));
        for (String seconds; (seconds = IO.readln()) != null;) {
            long startNs = System.nanoTime(), endNs = startNs + (long) (Double.parseDouble(seconds) * 1e9);
            for (Thread thread : senders.stream().map(sender -> Thread.ofPlatform().start(() -> sender.sendUntil(endNs))).toList())
                thread.join();
            backlog.acquire(BACKLOG_MAX); // Waits until every message has arrived.
            backlog.release(BACKLOG_MAX);
            IO.println("{\"messages\": " + received.getAndSet(0) + ", \"seconds\": " + (System.nanoTime() - startNs) / 1e9 + "}");
        }
        Runtime.getRuntime().halt(0);
    }
}

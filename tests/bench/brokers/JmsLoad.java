// Sends persistent messages of 1 KiB to one queue with Qpid JMS, and consumes them. The file "run" describes the interface.
// The arguments are the queue, and then "async WINDOW" or "sync THREADS".
import jakarta.jms.*;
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

    // A window of 0 selects synchronous sends.
    static void produce(String queue, int windowSize) {
        Semaphore window = new Semaphore(windowSize);
        CompletionListener listener = new CompletionListener() {
            public void onCompletion(Message message) { window.release(); }
            public void onException(Message message, Exception error) { fail(error); }
        };
        byte[] body = new byte[SIZE];
        new Random().nextBytes(body);
        try {
            Session session = connect();
            MessageProducer producer = session.createProducer(session.createQueue(queue));
            producer.setDeliveryMode(DeliveryMode.PERSISTENT);
            while (true) {
                backlog.acquire();
                BytesMessage message = session.createBytesMessage();
                message.writeBytes(body);
                if (windowSize == 0) {
                    producer.send(message);
                } else {
                    window.acquire();
                    producer.send(message, listener);
                }
            }
        } catch (Exception error) {
            fail(error);
        }
    }

    public static void main(String[] arguments) throws Exception {
        Session session = connect();
        session.createConsumer(session.createQueue(arguments[0])).setMessageListener(message -> {
            received.incrementAndGet();
            backlog.release();
        });
        boolean isAsync = arguments[1].equals("async");
        int count = Integer.parseInt(arguments[2]);
        for (int i = 0; i < (isAsync ? 1 : count); i++)
            new Thread(() -> produce(arguments[0], isAsync ? count : 0)).start();
        while (System.in.read() >= 0)
            System.out.println(received.get());
        Runtime.getRuntime().halt(0);
    }
}

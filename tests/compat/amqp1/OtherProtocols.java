// Checks that the clients of ActiveMQ's own protocols fail, and that the node's log names the client to use instead.
import jakarta.jms.*;
import java.net.URI;
import java.nio.file.*;

public class OtherProtocols extends Support {
    static final String URL = "tcp://" + URI.create(URLS[0]).getHost() + ":" + URI.create(URLS[0]).getPort();

    // The log has a rate limit, so the client may have to connect again.
    static void expectAdvice(ConnectionFactory factory, String protocol) throws Exception {
        Path log = Path.of(System.getenv("COMPAT_CLUSTER"), "node-1", "log");
        waitFor(() -> {
            try (Connection connection = factory.createConnection()) {
                connection.start();
                throw new AssertionError("the client has connected");
            } catch (JMSException expected) {
                Thread.sleep(500);
                return Files.readAllLines(log).stream().anyMatch(line -> line.contains(protocol) && line.contains("Qpid JMS"));
            }
        }, "the advice");
    }

    void testOpenWire() throws Exception {
        expectAdvice(new org.apache.activemq.ActiveMQConnectionFactory(URL), "OpenWire");
    }

    void testArtemisCore() throws Exception {
        expectAdvice(new org.apache.activemq.artemis.jms.client.ActiveMQConnectionFactory(URL + "?callTimeout=5000"), "Core");
    }

    public static void main(String[] arguments) throws Exception { runFeatures(OtherProtocols.class, OtherProtocols::new); }
}

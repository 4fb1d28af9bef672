import com.rabbitmq.client.Address;
import com.rabbitmq.client.AddressResolver;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.ShutdownSignalException;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeoutException;

/** RabbitMQ's Java client, which recovers its connection by itself. See ../clients.py. */
public class AmqpPauses {
    static final int LANES = 3, PACE_MS = 200, CONFIRM_TIMEOUT_MS = 5000;

    /** Begins each attempt with the next node. The default order is random, so the test could not choose the first node. */
    record InTurn(List<Address> nodes) implements AddressResolver {
        public List<Address> getAddresses() {
            List<Address> order = List.copyOf(nodes);
            Collections.rotate(nodes, -1);
            return order;
        }

        public List<Address> maybeShuffle(List<Address> order) {
            return order;
        }
    }

    static void consume(Channel channel, String name, int lane) throws IOException {
        channel.basicConsume(name + "-" + lane, false, (tag, message) -> {
            System.out.println("received " + lane + " " + new String(message.getBody()));
            channel.basicAck(message.getEnvelope().getDeliveryTag(), false);
        }, tag -> System.exit(1));
    }

    public static void main(String[] arguments) throws Exception {
        String name = arguments[1];
        Connection connection = new ConnectionFactory().newConnection(new InTurn(new ArrayList<>(List.of(Address.parseAddresses(arguments[0])))));
        for (int lane = 0; lane < LANES; lane++) {
            consume(connection.createChannel(), name, lane);
        }
        Channel channel = connection.createChannel();
        channel.confirmSelect();
        for (int number = 0; ; number++) {
            for (int lane = 0; lane < LANES; lane++) {
                try {
                    channel.basicPublish("", name + "-" + lane, null, ("" + number).getBytes());
                    System.out.println(channel.waitForConfirms(CONFIRM_TIMEOUT_MS) ? "sent " + lane + " " + number : "failed nack");
                } catch (IOException | ShutdownSignalException | TimeoutException error) {
                    System.out.println("failed " + error);
                }
            }
            Thread.sleep(PACE_MS);
        }
    }
}

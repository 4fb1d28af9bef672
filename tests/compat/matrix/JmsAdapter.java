// Sends to and receives from an AMQP destination for adapters.py. The arguments are the URL and the queue that it reads.
//
// A message is a line of Base64 fields with commas between them: the body, and then each header's name and value. The program
// sends such a line to the queue that a further field before it names, and answers with an empty one.
// It answers an empty line with the next message, if there is one.
import com.rabbitmq.jms.admin.RMQConnectionFactory;
import com.rabbitmq.jms.admin.RMQDestination;
import jakarta.jms.*;
import java.nio.charset.StandardCharsets;
import java.util.*;

public class JmsAdapter {
    static final String ID = "correlation-id";

    static String decode(String field) { return new String(Base64.getDecoder().decode(field), StandardCharsets.UTF_8); }
    static String encode(String text) { return Base64.getEncoder().encodeToString(text.getBytes(StandardCharsets.UTF_8)); }

    static Destination queue(String name) { return new RMQDestination(name, "", name, name); }

    static Message parse(Session session, String[] fields) throws JMSException {
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(Base64.getDecoder().decode(fields[0]));
        for (int i = 1; i < fields.length; i += 2) {
            if (decode(fields[i]).equals(ID)) message.setJMSCorrelationID(decode(fields[i + 1]));
            else message.setStringProperty(decode(fields[i]), decode(fields[i + 1]));
        }
        return message;
    }

    static String format(Message message) throws JMSException {
        StringJoiner line = new StringJoiner(",").add(Base64.getEncoder().encodeToString(message.getBody(byte[].class)));
        for (Enumeration<?> names = message.getPropertyNames(); names.hasMoreElements(); ) {
            String name = (String) names.nextElement();
            if (!name.equals("JMSXDeliveryCount")) line.add(encode(name)).add(encode(message.getStringProperty(name)));
        }
        return line.add(encode(ID)).add(encode(message.getJMSCorrelationID())).toString();
    }

    public static void main(String[] arguments) throws Exception {
        var answers = System.out;
        System.setOut(System.err); // The client's logger writes to standard output.
        RMQConnectionFactory factory = new RMQConnectionFactory();
        factory.setUri(arguments[0]);
        try (Connection connection = factory.createConnection()) {
            connection.start();
            Session session = connection.createSession(true, Session.SESSION_TRANSACTED);
            MessageProducer producer = session.createProducer(null);
            MessageConsumer consumer = session.createConsumer(queue(arguments[1]));
            for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
                String line = input.nextLine();
                Message received = null;
                String[] fields = line.split(",", -1);
                if (line.isEmpty()) received = consumer.receive(1000);
                else producer.send(queue(decode(fields[0])), parse(session, Arrays.copyOfRange(fields, 1, fields.length)));
                session.commit();
                answers.println(received == null ? "" : format(received));
            }
        }
    }
}

import org.apache.activemq.broker.BrokerService;

/** Runs ActiveMQ with a STOMP port until the standard input ends. The arguments are the port and a directory. */
public class Broker {
    public static void main(String[] arguments) throws Exception {
        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setDataDirectory(arguments[1]);
        broker.setSchedulerSupport(true);
        broker.addConnector("stomp://127.0.0.1:" + arguments[0]);
        broker.start();
        System.out.println("ready");
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }
}

// Runs a real Artemis broker that syncs its journal. The arguments are its directory and its port.
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.server.JournalType;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;

public class Artemis {
    public static void main(String[] arguments) throws Exception {
        ConfigurationImpl configuration = new ConfigurationImpl();
        configuration.setBrokerInstance(new java.io.File(arguments[0]));
        configuration.setJournalType(JournalType.NIO).setSecurityEnabled(false).setJMXManagementEnabled(false).setMaxDiskUsage(-1);
        configuration.addAcceptorConfiguration("all", "tcp://127.0.0.1:" + arguments[1]);
        // Each queue gets a dead-letter queue with the name that it has in Flotilla.
        configuration.addAddressSetting("#", new AddressSettings().setDeadLetterAddress(SimpleString.of("DLQ"))
            .setAutoCreateDeadLetterResources(true).setDeadLetterQueuePrefix(SimpleString.of(""))
            .setDeadLetterQueueSuffix(SimpleString.of(".dead")).setAutoDeleteQueues(false).setAutoDeleteAddresses(false));
        new EmbeddedActiveMQ().setConfiguration(configuration).start();
        System.out.println("ready");
        System.in.read(); // The broker ends with its parent.
        Runtime.getRuntime().halt(0);
    }
}

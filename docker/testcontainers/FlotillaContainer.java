import com.github.dockerjava.api.command.InspectContainerResponse;
import java.util.Map;
import java.util.stream.Collectors;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.Transferable;

/** Flotilla for Testcontainers. Copy this file into your tests; docs/how-to/develop.md explains it. */
public class FlotillaContainer extends GenericContainer<FlotillaContainer> {
    private static final Map<String, Integer> PORTS =
        Map.of("native", 9192, "kafka", 9092, "amqp", 5672, "nats", 4222, "sqs", 9324, "http", 9392, "management", 15672,
               "stomp", 61613, "pulsar", 6650);
    private static final String COMMAND = "dev --advertise-file /tmp/addresses";

    public FlotillaContainer(String image) {
        super(image);
        withExposedPorts(PORTS.values().toArray(Integer[]::new));
        withCommand(COMMAND);
        waitingFor(Wait.forLogMessage("Flotilla is ready.*", 1));
    }

    /** Loads a file in the format of `flotilla apply`, such as MountableFile.forClasspathResource("flotilla.yaml"). */
    public FlotillaContainer withDefinitions(Transferable file) {
        return withCopyToContainer(file, "/tmp/flotilla.yaml").withCommand(COMMAND + " --definitions /tmp/flotilla.yaml");
    }

    /** Returns HOST:PORT for one of the protocols in PORTS. */
    public String address(String protocol) {
        return getHost() + ":" + getMappedPort(PORTS.get(protocol));
    }

    /** The mapped ports are known only now. The node waits for this line, and advertises them to its clients. */
    @Override
    protected void containerIsStarting(InspectContainerResponse container) {
        String line = PORTS.keySet().stream().map(name -> name + "=" + address(name)).collect(Collectors.joining(",", "", "\n"));
        copyFileToContainer(Transferable.of(line), "/tmp/addresses");
    }
}

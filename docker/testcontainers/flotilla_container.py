"""Flotilla for Testcontainers. Copy this file into your tests; docs/how-to/develop.md explains it."""
import io
import pathlib
import tarfile

from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy

PORTS = {"native": 9192, "kafka": 9092, "amqp": 5672, "nats": 4222, "sqs": 9324, "http": 9392, "management": 15672,
         "stomp": 61613, "pulsar": 6650}


class FlotillaContainer(DockerContainer):
    def __init__(self, image, definitions=None, **options):
        """`definitions` is the path of a file in the format of `flotilla apply`."""
        super().__init__(image, **options)
        self._definitions = pathlib.Path(definitions).read_bytes() if definitions else None
        self.with_exposed_ports(*PORTS.values())
        self.with_command("dev --advertise-file /tmp/addresses" + (" --definitions /tmp/flotilla.yaml" if definitions else ""))

    def address(self, protocol):
        """Returns HOST:PORT for one of the protocols in PORTS."""
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(PORTS[protocol])}"

    def start(self):
        super().start()
        if self._definitions is not None:
            self._write("flotilla.yaml", self._definitions)
        # The mapped ports are known only now. The node waits for this line, and advertises them to its clients.
        self._write("addresses", (",".join(f"{name}={self.address(name)}" for name in PORTS) + "\n").encode())
        LogMessageWaitStrategy("Flotilla is ready").with_poll_interval(0.05).wait_until_ready(self)
        return self

    def _write(self, name, content):
        archive, entry = io.BytesIO(), tarfile.TarInfo(name)
        entry.size = len(content)
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(content))
        self.get_wrapped_container().put_archive("/tmp", archive.getvalue())

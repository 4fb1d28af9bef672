"""Installs RabbitMQ from conda-forge, and runs it on the loopback interface."""
import contextlib
import os
import secrets
import signal
import subprocess
import tempfile
from pathlib import Path

from support.install import CACHE, exclusive, needs, shell
from support.ports import free_port
from support.wait import attempts

VERSION = "4.2.5"
PREFIX = os.path.join(CACHE, "rabbitmq-" + VERSION)
SERVER = os.path.join(PREFIX, "lib", "rabbitmq", "sbin", "rabbitmq-server")
START_TIMEOUT_S = 180


@exclusive
def install():
    if not os.path.exists(SERVER):
        needs("micromamba", "micromamba from conda-forge")
        shell(["micromamba", "create", "--yes", "--quiet", "--prefix", PREFIX, "--channel", "conda-forge", "rabbitmq-server=" + VERSION])


@contextlib.contextmanager
def process_group(command, environment, log):
    process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def wait_until_started(server, log_path):
    def describe():
        return "RabbitMQ did not start:\n" + open(log_path).read()[-2000:]

    for _ in attempts(describe, timeout_s=START_TIMEOUT_S, interval_s=0.2, error=RuntimeError):
        if "Server startup complete" in open(log_path).read():
            return
        if server.poll() is not None:
            raise RuntimeError(describe())


@contextlib.contextmanager
def running_cluster(count, plugins=(), settings=()):
    """Yields the URLs and the process ids of new nodes with JMS selectors. `settings` are lines of rabbitmq.conf."""
    ports = {"compat%d@localhost" % number: free_port() for number in range(count)}
    peers = ["cluster_formation.classic_config.nodes.%d = %s" % peer for peer in enumerate(ports, 1)] if count > 1 else []
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="flotilla-rabbitmq-"))
        Path(home, "plugins").write_text("[%s].\n" % ",".join(["rabbitmq_jms_topic_exchange", *plugins]))
        cookie = Path(home, ".erlang.cookie")  # Nodes that start together would each create their own.
        cookie.write_text(secrets.token_hex())
        cookie.chmod(0o400)
        shared = dict(PATH=os.path.join(PREFIX, "bin") + ":" + os.environ["PATH"], HOME=home, LANG="C.UTF-8",
                      ERL_EPMD_ADDRESS="127.0.0.1", ERL_EPMD_PORT=str(free_port()), RABBITMQ_CONF_ENV_FILE="/dev/null", RABBITMQ_LOGS="-",
                      RABBITMQ_ENABLED_PLUGINS_FILE=home + "/plugins", RABBITMQ_MNESIA_BASE=home + "/data", RABBITMQ_LOG_BASE=home,
                      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_use_interface {127,0,0,1}")
        # Erlang would otherwise start its port mapper as a daemon, which outlives the nodes.
        stack.enter_context(process_group(["epmd"], shared, subprocess.DEVNULL))
        servers = {}
        for name, port in ports.items():
            stem = os.path.join(home, name)
            Path(stem + ".conf").write_text("\n".join(["listeners.tcp.1 = 127.0.0.1:%d" % port, *peers, *settings, ""]))
            environment = dict(shared, RABBITMQ_NODENAME=name, RABBITMQ_DIST_PORT=str(free_port()), RABBITMQ_CONFIG_FILE=stem + ".conf",
                               RABBITMQ_PID_FILE=stem + ".pid")
            with open(stem + ".out", "w") as log:
                servers[stem] = stack.enter_context(process_group([SERVER], environment, log))
        for stem, server in servers.items():
            wait_until_started(server, stem + ".out")
        if peers:  # A node that finds no peer starts alone.
            subprocess.run([Path(SERVER).with_name("rabbitmqctl"), "--quiet", "await_online_nodes", str(count)], env=environment, check=True)
        yield ["amqp://guest:guest@127.0.0.1:%d" % port for port in ports.values()], [int(Path(stem + ".pid").read_text()) for stem in servers]


@contextlib.contextmanager
def running(plugins=(), settings=()):
    """Yields the URL of a single new node."""
    with running_cluster(1, plugins, settings) as (urls, _):
        yield urls[0]


@contextlib.contextmanager
def running_with_management(plugins=(), settings=()):
    """Yields the URLs of AMQP and of the management API of a new node. Both contain the login."""
    port = free_port()
    listener = ["management.tcp.ip = 127.0.0.1", "management.tcp.port = %d" % port, "collect_statistics_interval = 500"]
    with running(["rabbitmq_management", *plugins], [*listener, *settings]) as url:
        yield url, "http://guest:guest@127.0.0.1:%d" % port

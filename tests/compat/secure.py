"""The scenarios for a secure cluster. They are written once, here; README.md describes each.

A client's program gets its security settings from the directory COMPAT_SECURITY, which holds the same settings
as java.properties and as librdkafka.properties. Other libraries translate the second file. The program runs one
command, prints its library's errors, and exits with 0 on success:

    produce TOPIC          produces the values v-0 to v-9
    stream TOPIC           produces 0, 1, 2, ... until stdin closes, and prints "acked VALUE" for each acknowledged one
    consume TOPIC GROUP    prints "received VALUE" for each record until stdin closes, and then commits
    add NAME               does what its admin client can of these: allows the user NAME to write to the topics that
                           start with NAME, sets the password COMPAT_NEW_PASSWORD, and limits it to 20000 bytes/s
    remove NAME            describes those as "acl PRINCIPAL", "user ITERATIONS" and "quota RATE", and removes them"""
import collections
import concurrent.futures
import contextlib
import glob
import itertools
import json
import os
import re
import secrets
import signal
import subprocess
import tempfile
import threading
import time

from support.issuer import HttpsServer, Issuer
from support.tool import run_tool
from support.wait import waiter

FEATURES = "scram sha-512 plain host-name password forbidden revoke restart renew certificate oauth acls users quotas".split()
TIMEOUT_S = 120
SESSION_LIFETIME = "4s"
VALUES = {"v-%d" % i for i in range(10)}

# The texts with which a library reports a wrong host name, a failed login and a denied topic.
Errors = collections.namedtuple("Errors", "host login topic")
LIBRDKAFKA = Errors("certificate verify failed", "SASL authentication error|Authentication failure", "Topic authorization failed")
JAVA = Errors("No subject alternative names matching", "SaslAuthenticationException", "TopicAuthorizationException")
PYTHON = Errors("IP address mismatch", "AuthenticationFailed", "TopicAuthorizationFailedError")
NODE = "does not match certificate's altnames"
GO = "certificate is valid for"
SARAMA = Errors(GO, "SASL Authentication failed", "not authorized to access this topic")

LOGINS = "scram sha-512 plain host-name password forbidden revoke "
BASIC = LOGINS + "restart "
# Maps each client to its errors and to the features that it has.
CLIENTS = {
    "kcat (librdkafka)": (LIBRDKAFKA, BASIC + "certificate"),
    "confluent-kafka (Python)": (LIBRDKAFKA, BASIC + "renew certificate oauth acls users"),
    "kafka-python": (PYTHON, BASIC + "renew acls users"),
    # This version uses SaslHandshake 0, which has no error response.
    "kafka-python (older)": (PYTHON._replace(login="Connection reset during recv"), BASIC + "acls"),
    "aiokafka": (PYTHON, BASIC),
    "kafkajs": (Errors(NODE, "KafkaJSSASLAuthenticationError", "TOPIC_AUTHORIZATION_FAILED"), BASIC + "renew acls"),
    # This client's consumer does not survive a change of the leader or the coordinator, so it omits `restart`.
    "@platformatic/kafka": (Errors(NODE, "SASL_AUTHENTICATION_FAILED", "TOPIC_AUTHORIZATION_FAILED"), LOGINS + "renew"),
    "@confluentinc/kafka-javascript": (LIBRDKAFKA, BASIC + "renew certificate"),
    "Java 4 client": (JAVA, BASIC + "renew certificate oauth acls users quotas"),
    "Java 3 client": (JAVA, BASIC + "renew"),
    "Java tools": (JAVA, "scram host-name password forbidden acls users quotas"),
    "franz-go": (Errors(GO, "SASL_AUTHENTICATION_FAILED", "TOPIC_AUTHORIZATION_FAILED"), BASIC + "renew acls users quotas"),
    "sarama": (SARAMA, BASIC + "renew acls users quotas"),
    "sarama (older)": (SARAMA, BASIC + "renew acls users quotas"),
    "kafka-go": (Errors(GO, "SASL Authentication Failed", "Topic Authorization Failed"), BASIC),
    "Spring Boot service (spring-kafka)": (JAVA, "scram password forbidden"),
    "Zipkin server (Kafka collector)": (JAVA, "scram password forbidden"),
}
# These clients take a topic that they may not describe for a missing one, and report only a denied Produce request.
NEED_DESCRIBE = ("kafka-python (older)", "kafka-go")
# An application has no commands. Maps each one to its topics, its groups, and the arguments that show its log.
APPLICATIONS = {
    "Spring Boot service (spring-kafka)": ("registrations orders payments payments-dlt",
                                           "mailer stock billing shipping statistics payments payments-dead", []),
    "Zipkin server (Kafka collector)": ("zipkin", "zipkin", ["serve"]),
}


class Failure(Exception):
    pass


def check(condition, message):
    if not condition:
        raise Failure(message)


wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.1, error=Failure)


class Process(contextlib.AbstractContextManager):
    """A running program and its output. Leaving the context kills it, together with its children."""

    def __init__(self, command, environment):
        self.lines = []
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                        text=True, errors="replace", start_new_session=True)
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.rstrip("\n"))

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def values(self, word):
        return {line.split(" ", 1)[1] for line in self.lines if line.startswith(word + " ")}

    def messages(self):
        return " ".join(line.strip() for line in self.lines if not re.match(r"acked |received |finished |copied$|\s+at |SLF4J|Picked up", line))[-1500:]

    def wait_until(self, condition, what):
        def describe():
            return "%s: %s" % (what, self.messages())
        wait_until(lambda: condition() or not self.reader.is_alive(), describe)
        check(condition(), describe())

    def expect(self, pattern):
        self.wait_until(lambda: any(re.search(pattern, line) for line in self.lines), "no '%s'" % pattern)

    def receive(self, values):
        self.wait_until(lambda: values <= self.values("received"), "records are missing")

    def finish(self):
        self.process.stdin.close()
        steps = None
        while steps != self.values("finished"):  # A command that consists of several programs has the timeout for each.
            steps = self.values("finished")
            self.reader.join(TIMEOUT_S)
        check(not self.reader.is_alive(), "the program made no progress for %d s: %s" % (TIMEOUT_S, self.messages()))
        check(self.process.wait() == 0, "the program failed: " + self.messages())


class SecureCluster:
    """Administers the cluster, and writes the settings of its clients."""

    def __init__(self, cluster):
        self.local, self.directory = cluster.local, cluster.directory
        self.security = os.path.join(cluster.environment["COMPAT_CLUSTER"], "security")
        self.ca_file = cluster.environment["FLOTILLA_CA_FILE"]
        self.issuer = Issuer(self.directory)
        self.password = secrets.token_hex(16)  # of all users except the administrator
        self.password_file = os.path.join(self.directory, "password")
        with open(self.password_file, "w") as file:
            file.write(self.password)
        # The programs are short-lived, so an optimizing compiler would only cost time.
        java_options = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + self.issuer.url
        self.environment = dict(cluster.environment, JAVA_TOOL_OPTIONS=java_options, COMPAT_NEW_PASSWORD=self.password)
        self.numbers = itertools.count()

    def flotilla(self, *words):
        return run_tool(*words, env=self.environment, error=Failure).stdout

    def restart(self, node):
        self.local("kill", str(node))
        self.local("start")

    def configure(self, settings):
        for node in 1, 2, 3:
            with open(os.path.join(self.security, "node-%d" % node, "flotilla.yaml"), "a") as file:
                file.writelines("%s: %s\n" % setting for setting in settings.items())
            self.restart(node)

    def logins(self, user):
        """Returns the user's login events from the audit logs of all nodes."""
        events = []
        for path in glob.glob(os.path.join(self.environment["COMPAT_CLUSTER"], "node-*", "data", "audit.log")):
            with open(path) as file:
                events += [json.loads(line) for line in file if '"user":"%s"' % user in line and line.endswith("}\n")]
        return [event for event in events if event["event"] == "login" and event["operation"] != "end-session"]

    def new_topic(self):
        """Creates a topic. A scenario gives its user and its group the same name."""
        name = "s%03d" % next(self.numbers)
        self.flotilla("topic", "create", name, "--partitions", "1")
        return name

    def create_user(self, name):
        self.flotilla("user", "create", name, "--new-password-file", self.password_file)

    def grant(self, user, topics, groups):
        self.flotilla("acl", "grant", user, "--producer", "--consumer", *("--topic=" + t for t in topics), *("--group=" + g for g in groups))

    def new_user(self):
        """Creates a topic, and a user of the same name with the ready-made grants for it."""
        name = self.new_topic()
        self.create_user(name)
        self.grant(name, [name], [name])
        return name

    # ---- settings; each method returns a value for COMPAT_SECURITY ----

    def settings(self, protocol, librdkafka, java):
        directory = tempfile.mkdtemp(dir=self.directory)
        files = {"librdkafka": {"ssl.ca.location": self.ca_file, **librdkafka},
                 "java": {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca_file, **java}}
        for name, properties in files.items():
            with open(os.path.join(directory, name + ".properties"), "w") as file:
                file.writelines("%s=%s\n" % p for p in {"security.protocol": protocol, **properties}.items())
        return directory

    def with_password(self, user, mechanism="SCRAM-SHA-256", password=None):
        password = password or self.password
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        jaas = 'org.apache.kafka.common.security.%s required username="%s" password="%s";' % (module, user, password)
        return self.settings("SASL_SSL", {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password},
                             {"sasl.mechanism": mechanism, "sasl.jaas.config": jaas})

    def as_administrator(self):
        with open(self.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            return self.with_password(self.environment["FLOTILLA_USER"], password=file.read().strip())

    def with_certificate(self, name):
        prefix = os.path.join(self.directory, name)
        self.flotilla("cert", "issue", name, "--ca", os.path.join(self.security, "ca"), "--output", prefix)
        with open(prefix + ".pem", "w") as both, open(prefix + ".key") as key, open(prefix + ".crt") as certificate:
            both.write(key.read() + certificate.read())
        return self.settings("SSL", {"ssl.certificate.location": prefix + ".crt", "ssl.key.location": prefix + ".key"},
                             {"ssl.keystore.type": "PEM", "ssl.keystore.location": prefix + ".pem"})

    def with_token(self, user):
        common = {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": self.issuer.url}
        package, ca_file = "org.apache.kafka.common.security.oauthbearer.", self.issuer.trusted + ".crt"
        jaas = '%sOAuthBearerLoginModule required clientId="%s" clientSecret="%s" ssl.truststore.type="PEM" ssl.truststore.location="%s";'
        return self.settings("SASL_SSL",
                             {**common, "sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.client.id": user,
                              "sasl.oauthbearer.client.secret": self.password, "https.ca.location": ca_file},
                             {**common, "sasl.login.callback.handler.class": package + "OAuthBearerLoginCallbackHandler",
                              "sasl.jaas.config": jaas % (package, user, self.password, ca_file)})


class Client:
    """Runs the scenarios with one client's program."""

    def __init__(self, cluster, name, command, wanted):
        self.cluster, self.name, self.command = cluster, name, command
        self.errors, features = CLIENTS[name]
        self.features = [f for f in features.split() if f in wanted]
        self.results = {}

    def start(self, settings, *arguments, **environment):
        return Process([*self.command, *arguments], dict(self.cluster.environment, COMPAT_SECURITY=settings, **environment))

    def succeed(self, settings, *arguments):
        with self.start(settings, *arguments) as process:
            process.finish()
            return process

    def fail(self, pattern, settings, *arguments, **environment):
        with self.start(settings, *arguments, **environment) as process:
            process.expect(pattern)

    def attempt(self, features, scenario, *arguments):
        """Runs the scenario if one of its features is wanted, and records the result for each."""
        features = [f for f in features.split() if f in self.features]
        if not features:
            return
        begin, verdict, reason = time.monotonic(), "pass", ""
        try:
            scenario(*arguments)
        except Failure as e:
            verdict, reason = "fail", str(e)
        self.results.update((f, (verdict, reason[:200])) for f in features)
        print("%s: %s %s (%.0f s) %s\n" % (self.name, verdict, " ".join(features), time.monotonic() - begin, reason), end="", flush=True)

    # ---- logins and denials ----

    def logins(self):
        self.user = self.cluster.new_user()
        self.attempt("scram", self.round_trip)
        self.attempt("sha-512", self.succeed, self.cluster.with_password(self.user, "SCRAM-SHA-512"), "produce", self.user)
        self.attempt("plain", self.succeed, self.cluster.with_password(self.user, "PLAIN"), "produce", self.user)
        self.attempt("host-name", self.wrong_host_name)
        self.attempt("password", self.fail, self.errors.login, self.cluster.with_password(self.user, password="wrong"), "produce", self.user)
        self.attempt("forbidden", self.forbidden)
        self.attempt("revoke", self.revoke)
        self.attempt("certificate", self.certificate)
        self.attempt("acls users quotas", self.administer)

    def round_trip(self):
        name = self.cluster.new_user()
        settings = self.cluster.with_password(name)
        self.succeed(settings, "produce", name)
        with self.start(settings, "consume", name, name) as consumer:
            consumer.receive(VALUES)
            consumer.finish()
        group = json.loads(self.cluster.flotilla("group", "describe", name, "--json"))
        check([p["committed_offset"] for p in group["partitions"]] == [10], "the group is %s" % group)

    def wrong_host_name(self):
        """Presents a node's certificate at an address that it does not name."""
        with HttpsServer("127.0.0.2", os.path.join(self.cluster.security, "node-1", "node"), None) as impostor:
            try:
                self.fail(self.errors.host, self.cluster.with_password(self.user), "produce", self.user, KAFKA_BOOTSTRAP=impostor.address)
            finally:
                impostor.shutdown()

    def forbidden(self):
        topic = self.cluster.new_topic()
        if self.name in NEED_DESCRIBE:
            self.cluster.flotilla("acl", "grant", self.user, "--topic", topic, "--operation", "describe")
        self.fail(self.errors.topic, self.cluster.with_password(self.user), "produce", topic)

    def revoke(self):
        name = self.cluster.new_user()
        self.probe(self.cluster.as_administrator(), name, "before")
        with self.start(self.cluster.with_password(name), "consume", name, name) as consumer:
            consumer.receive({"before"})
            self.cluster.flotilla("acl", "revoke", name, "--topic", name, "--operation", "read")
            consumer.expect(self.errors.topic)

    def certificate(self):
        name = self.cluster.new_topic()
        self.cluster.grant("CN=" + name, [name], [name])
        self.succeed(self.cluster.with_certificate(name), "produce", name)

    # ---- administration ----

    def probe(self, settings, topic, value="x"):
        """Produces a record with kcat, and returns kcat's messages."""
        return subprocess.run(["kcat", "-b", self.cluster.environment["KAFKA_BOOTSTRAP"], "-F", settings + "/librdkafka.properties", "-P",
                               "-t", topic, "-v", "-v", "-X", "message.timeout.ms=10000"], input=value, text=True, capture_output=True).stderr

    def expect_probe(self, text, *arguments):
        wait_until(lambda: text in self.probe(*arguments), lambda: "no '%s': %s" % (text, self.probe(*arguments)))

    def administer(self):
        cluster, features = self.cluster, CLIENTS[self.name][1].split()
        name = cluster.new_topic()
        topic, user = name + "-1", cluster.with_password(name)
        cluster.flotilla("topic", "create", topic, "--partitions", "1")
        if "users" not in features:
            cluster.create_user(name)
        self.succeed(cluster.as_administrator(), "add", name)
        self.expect_probe("Message delivered", user, topic)
        if "quotas" in features:
            self.expect_probe("throttled request", user, topic, "x" * 30000)
        described = self.succeed(cluster.as_administrator(), "remove", name)
        for feature, word, value in ("acls", "acl", "User:" + name), ("users", "user", "4096"), ("quotas", "quota", "20000"):
            check(feature not in features or described.values(word) == {value}, "described: " + described.messages())
        if "users" in features:
            self.expect_probe("SASL authentication error", user, topic)
            cluster.create_user(name)
        self.expect_probe(LIBRDKAFKA.topic, user, topic)
        check("20000" not in cluster.flotilla("quota", "list", name, "--json"), "the quota remains")

    # ---- tokens ----

    def tokens(self):
        """Changes the issuer, so it cannot run for two clients concurrently."""
        issuer, name = self.cluster.issuer, self.cluster.new_topic()
        settings = self.cluster.with_token(name)
        self.cluster.grant(name, [name], [name])
        self.succeed(settings, "produce", name)
        try:
            # librdkafka does not send a token that has expired.
            issuer.claims = {"exp": int(time.time()) - 120} if self.errors is JAVA else {"aud": "another service"}
            self.fail(self.errors.login, settings, "produce", name)
            issuer.claims = {}
            # The nodes must not accept a new key from an untrusted server. The client retries until they have the key.
            issuer.keys.certificate, issuer.keys.failed_handshakes = issuer.untrusted, 0
            issuer.rotate()
            with self.start(settings, "produce", name) as producer:
                producer.wait_until(lambda: issuer.keys.failed_handshakes > 0, "no node rejected the issuer's certificate")
                issuer.keys.certificate = issuer.trusted
                producer.finish()
        finally:
            issuer.claims, issuer.keys.certificate = {}, issuer.trusted

    # ---- traffic ----

    @contextlib.contextmanager
    def traffic(self):
        """Runs a producer and a consumer. Afterwards, checks that nothing was lost and that no login failed."""
        name = self.cluster.new_user()
        settings = self.cluster.with_password(name)
        with self.start(settings, "stream", name) as producer, self.start(settings, "consume", name, name) as consumer:
            def progress():
                count = len(consumer.values("received"))
                consumer.wait_until(lambda: len(consumer.values("received")) > count + 10, "the traffic has stopped")
            progress()
            yield name, producer, progress
            progress()
            producer.finish()
            consumer.receive(producer.values("acked"))
        failed = [e for e in self.cluster.logins(name) if e["verdict"] == "failed"]
        check(not failed, "failed logins: %s" % failed[:1])

    def restart(self, barrier):
        """All clients of the barrier experience the same restarts, of each node in turn."""
        try:
            with self.traffic() as (_, _, progress):
                for _ in range(3):
                    barrier.wait()
                    progress()
        except threading.BrokenBarrierError:
            raise Failure("another client failed") from None
        except BaseException:
            barrier.abort()
            raise

    def renew(self):
        with self.traffic() as (name, producer, _):
            def most_logins_on_a_connection():
                addresses = [(e["node"], e["address"]) for e in self.cluster.logins(name) if e["verdict"] == "ok"]
                return max(collections.Counter(addresses).values(), default=0)
            wait_until(lambda: most_logins_on_a_connection() >= 3, lambda: "no connection was renewed twice")
        acked = {int(value) for value in producer.values("acked")}
        check(len(acked) == max(acked) + 1, "%d records failed" % (max(acked) + 1 - len(acked)))


class Application(Client):
    def logins(self):
        topics, groups, arguments = APPLICATIONS[self.name]
        cluster, name = self.cluster, self.cluster.new_user()
        cluster.flotilla("acl", "grant", name, "--operation", "read", *("--group=" + g for g in groups.split()))
        self.attempt("password", self.fail, self.errors.login, cluster.with_password(name, password="wrong"), *arguments)
        self.attempt("forbidden", self.fail, self.errors.topic, cluster.with_password(name), *arguments)
        cluster.grant(name, topics.split(), groups.split())
        self.attempt("scram", self.succeed, cluster.with_password(name))


def concurrently(limit, function, clients):
    with concurrent.futures.ThreadPoolExecutor(limit) as pool:
        list(pool.map(function, clients))


def run(local_cluster, programs, wanted):
    """Runs the wanted features with each (name, version, command), and returns rows of (name, version, results)."""
    cluster = SecureCluster(local_cluster)
    versions = {name: version for name, version, _ in programs}
    clients = [(Application if name in APPLICATIONS else Client)(cluster, name, command, wanted)
               for name, _, command in programs if name in CLIENTS]

    def having(feature):
        return [c for c in clients if feature in c.features]

    if having("oauth"):
        cluster.configure(cluster.issuer.node_settings())
    with concurrent.futures.ThreadPoolExecutor(1) as background:
        tokens = background.map(lambda c: c.attempt("oauth", c.tokens), clients)
        concurrently(3, lambda c: c.logins(), reversed(clients))  # The slowest programs are last in the list.
        list(tokens)
    for batch in filter(None, (having("restart")[0::2], having("restart")[1::2])):
        nodes = iter((1, 2, 3))
        barrier = threading.Barrier(len(batch), lambda: cluster.restart(next(nodes)))
        concurrently(len(batch), lambda c: c.attempt("restart", c.restart, barrier), batch)
    if having("renew"):
        cluster.configure({"session-lifetime": SESSION_LIFETIME})
        concurrently(5, lambda c: c.attempt("renew", c.renew), having("renew"))
    return [(c.name, versions[c.name], c.results) for c in clients]

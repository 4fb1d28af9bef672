"""Gives Amazon's clients one interface. Each has its default settings, apart from the endpoint.

The program of an SDK reads lines {"endpoint", "action", "input"}, and prints the output or {"error"} for each.
A BinaryValue is base64 in both directions."""
import base64
import json
import os
import re
import subprocess
import tempfile

from support.install import CACHE, NODE_MODULES, PYTHON, javac, maven, npm, pip

HERE = os.path.dirname(os.path.abspath(__file__))
CLI_VENV = os.path.join(CACHE, "venv-awscli")  # The command line requires its own version of botocore.
QUERY_VENV = os.path.join(CACHE, "venv-boto3-query")
# The clients named *-query are from before the JSON protocol.
INSTALLERS = {"boto3": pip("boto3", "boto3"),
              "java": javac(maven("sqs/pom.xml", "jars-aws", "sqs"), "sqs/*.java", "jars-aws", "aws"),
              "javascript": lambda: npm("@aws-sdk/client-sns")() and npm("@aws-sdk/client-sqs")(),
              "boto3-query": pip("boto3", "boto3", version="1.26.165", venv=QUERY_VENV),
              "javascript-query": npm("aws-sdk", version="2.1400.0"),
              "cli": pip("awscli", "awscli", venv=CLI_VENV)}

SPRING_INSTALLER = javac(maven("sqs/spring/pom.xml", "jars-spring-aws", "spring-cloud-aws-sns"), "sqs/spring/*.java", "jars-spring-aws", "notifications")


class SqsError(Exception):
    pass


def java_command(environment, jars="jars-aws", classes="aws", main="Client"):
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
               "-cp", "{0}/{1}/*:{0}/{2}".format(os.path.join(CACHE, "java"), jars, classes)]
    if environment["SQS_ENDPOINT"].startswith("https:"):
        store = environment["COMPAT_CLUSTER"] + "-trust.p12"
        if not os.path.exists(store):
            subprocess.run(["keytool", "-importcert", "-noprompt", "-file", environment["AWS_CA_BUNDLE"], "-keystore", store,
                            "-storepass", "public"], check=True, capture_output=True)
        command += ["-Djavax.net.ssl.trustStore=" + store, "-Djavax.net.ssl.trustStorePassword=public"]
    return command + [main]


def spring_command(environment):
    return java_command(environment, "jars-spring-aws", "notifications", "notifications.Notifications") + [
        "--spring.cloud.aws.endpoint=" + environment["SQS_ENDPOINT"].split(",")[0], "--logging.level.root=WARN"]


class Client:
    """client(ACTION, PARAMETER=VALUE, ...) calls the node with the index `node`, and returns the output or raises SqsError."""

    def __init__(self, name, environment):
        self.name, self.node, self.endpoints = name, 0, environment["SQS_ENDPOINT"].split(",")
        self.environment = {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any", **environment,
                            "AWS_REGION": "eu-west-1", "AWS_DEFAULT_REGION": "eu-west-1", "NODE_PATH": NODE_MODULES,
                            "NODE_EXTRA_CA_CERTS": environment.get("AWS_CA_BUNDLE", "")}
        self.process = None

    def __enter__(self):
        command = java_command(self.environment) if self.name == "java" else {
            "boto3": [PYTHON, HERE + "/boto3_client.py"], "javascript": ["node", "--no-warnings", HERE + "/client.js"],
            "boto3-query": [QUERY_VENV + "/bin/python", "-W", "ignore", HERE + "/boto3_client.py"],
            "javascript-query": ["node", "--no-warnings", HERE + "/client_query.js"]}.get(self.name)
        if command:
            self.process = subprocess.Popen(command, env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")
        return self

    def __exit__(self, *_):
        if self.process:
            self.process.kill()
            self.process.wait()

    def __call__(self, action, **parameters):
        output = (self.call_sdk if self.process else self.call_cli)(self.endpoints[self.node], action, parameters)
        if "error" in output:
            raise SqsError("%s: %s" % (action, output["error"]))
        return output

    def call_sdk(self, endpoint, action, parameters):
        print(json.dumps({"endpoint": endpoint, "action": action, "input": parameters}), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def call_cli(self, endpoint, action, parameters):
        def decode(members):  # Version 1 takes a binary value as text.
            return {name: base64.b64decode(value).decode() if name == "BinaryValue" else value for name, value in members.items()}

        with tempfile.NamedTemporaryFile("w") as file:
            json.dump(json.loads(json.dumps(parameters), object_hook=decode), file)
            file.flush()
            done = subprocess.run([CLI_VENV + "/bin/aws", "--endpoint-url", endpoint, "sqs", re.sub(r"\B([A-Z])", r"-\1", action).lower(),
                                   "--cli-input-json", "file://" + file.name],
                                  env=self.environment, capture_output=True, encoding="utf-8", timeout=120)
        return json.loads(done.stdout or "{}") if done.returncode == 0 else {"error": done.stderr.strip()}

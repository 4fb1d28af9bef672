"""The programs around the guide's snippets, which replace SNIPPET.

Each program takes a name. It sends NAME-0, NAME-1 and so on, as both id and body, and prints "acked ID" after each."""
import collections

JAVA = """import java.io.*; import java.security.KeyStore; import java.security.cert.CertificateFactory; import java.util.*;
import java.util.concurrent.*; import javax.net.ssl.*;
%s class Main {
SNIPPET
    public static void main(String[] arguments) throws Exception {
        %s
        for (int i = 0;; i++, Thread.sleep(50)) {
            main.send(arguments[0] + "-" + i, arguments[0] + "-" + i);
            System.out.println("acked " + arguments[0] + "-" + i);
        }
    }
}"""
PYTHON = """import asyncio, itertools, ssl, sys, time
%s
SNIPPET
async def main():
    for id in (f"{sys.argv[1]}-{i}" for i in itertools.count()):
        %s(id, id)
        print("acked", id, flush=True)
        await asyncio.sleep(0.05)
asyncio.run(main())"""
GO = """package main
import ("crypto/tls"; "crypto/x509"; "fmt"; "os"; "time"; %s)
SNIPPET
func check(err error) { if err != nil { panic(err) } }
func main() {
    %s
    for i := 0; ; i++ {
        id := fmt.Sprint(os.Args[1], "-", i)
        %s
        fmt.Println("acked", id)
        time.Sleep(50 * time.Millisecond)
    }
}"""
NODE = """const fs = require('fs'), {setTimeout} = require('timers/promises'), %s;
SNIPPET
(async () => {
  for (let i = 0;; i++, await setTimeout(50)) {
    await send(`${process.argv[2]}-${i}`, `${process.argv[2]}-${i}`);
    console.log(`acked ${process.argv[2]}-${i}`);
  }
})();"""
C = r"""#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <%s>
SNIPPET
int main(int count, char **arguments) {
    char id[64];
    int failed = 0;
    %s
    for (int i = 0; !failed; i++, usleep(50000)) {
        snprintf(id, sizeof(id), "%%s-%%d", arguments[1], i);
        if (!(failed = send_order(id, id)))
            printf("acked %%s\n", id), fflush(stdout);
    }
    printf("failed: %%s\n", error);
    return 1;
}"""
READ_PROPERTIES = r"""rd_kafka_conf_t *settings = rd_kafka_conf_new();
    char line[512], name[512], value[512];
    for (FILE *file = fopen("librdkafka.properties", "r"); fgets(line, sizeof(line), file);)
        if (sscanf(line, "%[^=]=%s", name, value) == 2)
            failed |= rd_kafka_conf_set(settings, name, value, error, sizeof(error));
    failed = failed || start(settings);"""


def java(imports):
    return JAVA % (imports, "var main = new Main(); main.start();")


def spring(imports):
    return JAVA % (imports + """import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.*;
@Configuration @org.springframework.boot.autoconfigure.EnableAutoConfiguration""",
                   "var main = org.springframework.boot.SpringApplication.run(Main.class).getBean(Main.class);")


# `blocks` names the other blocks of the page that a program needs. `repeats` is set if the page admits duplicates.
Program = collections.namedtuple("Program", "file source blocks repeats", defaults=((), False))
PROGRAMS = {
    "kafka-clients": Program("Main.java", java("import org.apache.kafka.clients.producer.*; import org.apache.kafka.common.serialization.*;"),
                             ["kafka.properties"]),
    "amqp-client": Program("Main.java", java("import com.rabbitmq.client.*;")),
    "spring-kafka": Program("Main.java", spring("import org.springframework.kafka.core.*;"), ["application.properties"]),
    "spring-rabbit": Program("Main.java", spring("""import org.springframework.amqp.*; import org.springframework.amqp.core.*;
import org.springframework.amqp.rabbit.connection.*; import org.springframework.amqp.rabbit.core.*;
import org.springframework.boot.rabbitmq.autoconfigure.*;"""), ["application.properties"]),
    "confluent-kafka": Program("main.py", PYTHON % ("from confluent_kafka import KafkaException, Producer", "send"),
                               ["librdkafka.properties"]),
    "pika": Program("main.py", PYTHON % ("import pika\nfrom pika.adapters.utils.connection_workflow import AMQPConnectorException", "send")),
    "nats-py": Program("main.py", PYTHON % ("import nats", "await send")),
    "franz-go": Program("main.go", GO % ('"context"; "github.com/twmb/franz-go/pkg/kgo"; "github.com/twmb/franz-go/pkg/sasl/scram"',
                                         "check(start())", "check(send(id, id))"), ["Both clients"]),
    "amqp091-go": Program("main.go", GO % ('"errors"; amqp "github.com/rabbitmq/amqp091-go"', "", "send(id, id)"), ["Both clients"]),
    "kafkajs": Program("main.js", NODE % "{Kafka} = require('kafkajs')", repeats=True),
    "amqplib": Program("main.js", NODE % "amqp = require('amqplib')"),
    "libflotilla": Program("main.c", C % ("flotilla.h", "failed = start();")),
    "librdkafka": Program("main.c", C % ("librdkafka/rdkafka.h", READ_PROPERTIES), ["librdkafka.properties"]),
}

"""The services of a shop. OpenTelemetry's variables select the endpoint, the sampler and the format of the headers.

    application.py shop ORDER      produces an order with confluent-kafka, and prints its trace id
    application.py billing COUNT   acknowledges so many orders with pika
    application.py mail [ERROR]    receives an order over HTTP, and acknowledges it or reports the error"""
import json
import os
import sys
import urllib.request

import confluent_kafka
import pika
from opentelemetry import propagate, trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.confluent_kafka import ConfluentKafkaInstrumentor
from opentelemetry.instrumentation.pika import PikaInstrumentor
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

tracer = trace.get_tracer(__name__)


def shop(order):
    producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "enable.idempotence": True})
    errors = []
    with tracer.start_as_current_span("checkout") as span:
        producer.produce("orders", "2 lamps", headers=[("correlation-id", order)], on_delivery=lambda error, _: errors.append(error))
        producer.flush()
    assert errors == [None], errors
    print(trace.format_trace_id(span.get_span_context().trace_id))


def billing(count):
    def on_order(channel, delivery, *_):
        channel.basic_ack(delivery.delivery_tag)
        if delivery.delivery_tag == int(count):
            channel.stop_consuming()

    with pika.BlockingConnection([pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]) as connection:
        channel = connection.channel()
        channel.basic_consume("billing", on_order, consumer_tag="billing")
        channel.start_consuming()


def mail(error=None):
    """Uses HTTP, because AMQP cannot report the text of an error."""
    def post(operation, **body):
        request = urllib.request.Request(f"{os.environ['FLOTILLA_HTTP']}/v1/queues/mail/{operation}", json.dumps(body).encode(),
                                         {"Content-Type": "application/json"})
        with urllib.request.urlopen(request) as response:
            return json.loads(response.read() or "null")

    while not (messages := post("receive", wait_ms=10000)["messages"]):
        pass
    parent = propagate.extract({header["name"]: header["value"] for header in messages[0]["headers"]})
    with tracer.start_as_current_span("send mail", parent, trace.SpanKind.CONSUMER) as span:
        if error:
            span.set_status(trace.StatusCode.ERROR, error)
        post("settle", receipt=messages[0]["receipt"], **({"outcome": "retry", "error": error} if error else {}))


def main(service, *arguments):
    provider = TracerProvider(resource=Resource.create({"service.name": service}))
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)
    ConfluentKafkaInstrumentor().instrument()
    PikaInstrumentor().instrument()
    {"shop": shop, "billing": billing, "mail": mail}[service](*arguments)


main(*sys.argv[1:])

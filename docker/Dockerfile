# docker build -t flotilla -f docker/Dockerfile .
FROM debian:12 AS build
COPY packaging/build-packages.txt /
RUN apt-get update && \
    apt-get install -y --no-install-recommends $(cat /build-packages.txt) ca-certificates curl && \
    rm -rf /var/lib/apt/lists/*
COPY . /source
RUN cmake -S /source -B /build -G Ninja -DFLOTILLA_PRODUCTION=ON && ninja -C /build --quiet flotilla flotillad && \
    /source/docker/root.sh /build /image

# packaging/image.sh builds this stage alone, from programs that are already compiled.
FROM scratch
COPY --from=build /image/root /
COPY --from=build --chown=10001:10001 /image/empty /etc/flotilla
# Any other user that the container is given is in group 0, unless it is also given a group.
COPY --from=build --chown=10001:0 /image/state /var/lib
USER 10001:10001
WORKDIR /var/lib/flotilla
# The node binds all addresses, so it starts only with the files of `flotilla init` in /etc/flotilla, with `insecure`, or
# with the argument `dev`.
ENV FLOTILLA_DATA_DIR=/var/lib/flotilla/data FLOTILLA_LISTEN_HOST=0.0.0.0 PATH=/usr/local/sbin:/usr/local/bin:/usr/bin
VOLUME /var/lib/flotilla
# NATS, AMQP, Pulsar, Kafka protocol, native protocol, peers, SQS, HTTP, RabbitMQ's management API, STOMP. With several cores,
# the node also uses the ports that follow 9092, 9192 and 9292; see README.md.
EXPOSE 4222 5672 6650 9092 9192 9292 9324 9392 15672 61613
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["flotilla-healthcheck"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["flotilla-entrypoint"]

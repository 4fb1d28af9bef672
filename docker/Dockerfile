# syntax=docker/dockerfile:1
# docker build -t flotilla -f docker/Dockerfile .
FROM debian:12 AS build
COPY packaging/build-packages.txt /
RUN apt-get update && apt-get install -y --no-install-recommends $(cat /build-packages.txt) libraft-dev && \
    rm -rf /var/lib/apt/lists/*
COPY . /source
RUN /source/docker/steps.sh install /source /image && \
    install -D -m 644 /usr/share/doc/libraft-dev/copyright /image/usr/share/doc/libraft/copyright

FROM debian:12-slim
COPY docker/steps.sh /steps.sh
RUN apt-get update && apt-get install -y --no-install-recommends $(/steps.sh run-packages) hostname && \
    rm -rf /var/lib/apt/lists/* /steps.sh && \
    useradd --system --uid 10001 --home-dir /var/lib/flotilla --create-home --shell /usr/sbin/nologin flotilla && \
    install -d -o 10001 -g 10001 /etc/flotilla
COPY --from=build /image /
RUN ldconfig
USER 10001:10001
WORKDIR /var/lib/flotilla
# The node binds all addresses, so it starts only with the files of `flotilla init` in /etc/flotilla or with `insecure`.
ENV FLOTILLA_DATA_DIR=/var/lib/flotilla/data FLOTILLA_LISTEN_HOST=0.0.0.0
VOLUME /var/lib/flotilla
# Kafka protocol, native protocol, peers, HTTP
EXPOSE 5672 9092 9192 9292 9392
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["flotilla-healthcheck"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["flotilla-entrypoint"]

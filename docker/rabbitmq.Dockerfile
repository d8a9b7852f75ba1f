# The image that stands in for RabbitMQ's; see docs/operating/rabbitmq-image.md. It adds a shell to the broker's image.
#   docker build -f docker/rabbitmq.Dockerfile -t fairlead-rabbitmq .     also compiles the binary
#   cargo xtask image                                                     uses a binary built by cargo
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends bash-static busybox-static
WORKDIR /build
COPY . .
RUN cargo rustc --profile production --locked -p fairlead-broker --bin fairlead -- -C target-feature=+crt-static \
    && install -D -s target/production/fairlead /image/usr/bin/fairlead \
    && install -D -m 644 -t /image/usr/share/doc/fairlead LICENSE NOTICE \
    && install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt \
    && docker/rabbitmq/root.sh /image

FROM scratch
COPY --from=build /image/ /
# /dev/shm is writable even if the root file system is not.
ENV PATH=/opt/rabbitmq/sbin:/usr/local/bin:/usr/bin:/bin \
    HOME=/var/lib/rabbitmq \
    RABBITMQ_DATA_DIR=/var/lib/rabbitmq \
    FAIRLEAD_SOCKET=/dev/shm/fairlead.sock
VOLUME /var/lib/rabbitmq
# AMQP, HTTP, AMQP over TLS, and HTTPS. The port for metrics, 15692, is left out: on Podman, Testcontainers for Node waits
# until every exposed port is published.
EXPOSE 5672 15672 5671 15671
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["rabbitmq-server"]

# The broker's image, built from scratch. It contains the binary, the public CA certificates and a data directory.
#   docker build -f docker/Dockerfile -t fairlead .     also compiles the binary, and requires only Docker
#   cargo xtask image                                   uses a binary built by cargo (--build-context build=DIRECTORY)
FROM rust:1.100-slim-bookworm AS build
WORKDIR /build
COPY . .
RUN cargo rustc --profile production --locked -p fairlead-broker --bin fairlead -- -C target-feature=+crt-static \
    && install -D -s target/production/fairlead /image/usr/bin/fairlead \
    && install -D -m 644 -t /image/usr/share/doc/fairlead LICENSE NOTICE \
    && install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt \
    && mkdir -p /image/var/lib /data

FROM scratch
COPY --from=build /image/ /
COPY --from=build --chown=10001:10001 /data/ /var/lib/fairlead/
USER 10001:10001
ENV FAIRLEAD_DATA_DIR=/var/lib/fairlead
VOLUME /var/lib/fairlead
# AMQP, HTTP (metrics, health checks and management), AMQP over TLS, and HTTPS.
EXPOSE 5672 15672 5671 15671
ENTRYPOINT ["/usr/bin/fairlead"]

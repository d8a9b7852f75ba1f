# The broker in an image: docker build -f docker/Dockerfile -t fairlead .
# Clients outside of the container can log in only with a configuration that names users and has TLS, or allows PLAIN without:
# docs/operating/running.md, "Container".
FROM rust:1.95-slim-bookworm AS build
WORKDIR /build
COPY . .
RUN cargo build --release --locked -p fairlead-broker

FROM debian:bookworm-slim
RUN useradd --system --uid 10001 --no-create-home fairlead \
    && install -d -o fairlead -g fairlead -m 0700 /var/lib/fairlead
COPY --from=build /build/target/release/fairlead /usr/bin/fairlead
COPY --from=build /build/LICENSE /build/NOTICE /usr/share/doc/fairlead/
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 10001
ENV FAIRLEAD_DATA_DIR=/var/lib/fairlead
VOLUME /var/lib/fairlead
# AMQP; metrics, health and management; both by TLS.
EXPOSE 5672 15672 5671 15671
ENTRYPOINT ["/usr/bin/fairlead"]

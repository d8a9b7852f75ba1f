# The Kubernetes operator's image, built from scratch. It contains the binary and the public CA certificates.
#   docker build -f docker/operator.Dockerfile -t fairlead-operator .     also compiles the binary, and requires only Docker
#   cargo xtask image                              uses a binary built by cargo (--build-context build=DIRECTORY)
FROM rust:1.100-slim-bookworm AS build
WORKDIR /build
COPY . .
RUN cargo rustc --profile operator --locked -p fairlead-operator --bin fairlead-operator -- -C target-feature=+crt-static \
    && install -D -s target/operator/fairlead-operator /image/usr/bin/fairlead-operator \
    && install -D -m 644 -t /image/usr/share/doc/fairlead-operator LICENSE NOTICE \
    && install -D -m 644 -t /image/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt

FROM scratch
COPY --from=build /image/ /
USER 10001:10001
# Health and metrics.
EXPOSE 8080
ENTRYPOINT ["/usr/bin/fairlead-operator"]

# The program with the libraries and certificates it needs; no shell, no root. `make image` builds it.
# The builder is not `slim`, because librdkafka and OpenSSL need g++, make and perl.
ARG RUST_IMAGE=rust:1.100-trixie
ARG BASE_IMAGE=gcr.io/distroless/cc-debian13

FROM ${RUST_IMAGE} AS build
WORKDIR /build
COPY . .
# In addition to those of the packages (DIST_FEATURES in the Makefile).
ARG FEATURES=
RUN cargo build --release --locked --bin outbox \
    --features "kafka,opentelemetry,rdkafka/ssl-vendored,rdkafka/libz-static,${FEATURES}"

FROM ${BASE_IMAGE}
LABEL org.opencontainers.image.title="ordered-outbox" \
      org.opencontainers.image.description="Ordered per-aggregate transactional outbox dispatcher: PostgreSQL to Amazon SQS and SNS FIFO, Kafka and webhooks" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0"
COPY --from=build /build/target/release/outbox /usr/local/bin/outbox
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 65532:65532
EXPOSE 9464
# Exec form, so that the process receives SIGTERM.
ENTRYPOINT ["/usr/local/bin/outbox"]

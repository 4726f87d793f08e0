# Started by localstack/up, which asks Docker for the host ports it chose.
services:
  postgres:
    image: ${POSTGRES_IMAGE:-postgres:18.6}
    environment: &postgres-environment
      POSTGRES_USER: outbox
      POSTGRES_PASSWORD: outbox
      POSTGRES_DB: outbox
      # A hash of the password for each connection takes an unoptimized program longer than all its queries.
      POSTGRES_HOST_AUTH_METHOD: password
      # The embedded PostgreSQL uses the same, so that text sorts alike in both.
      POSTGRES_INITDB_ARGS: --encoding=UTF8 --locale=C
    command: &postgres-command
      [postgres, -c, max_connections=400, -c, shared_buffers=512MB]
    shm_size: 1gb
    ports: ["127.0.0.1::5432"]
    healthcheck: &postgres-health
      # Over TCP, because the server that runs the image's set-up listens on its socket only.
      test: [CMD, pg_isready, -q, -h, 127.0.0.1, -U, outbox, -d, outbox]
      interval: 1s
      timeout: 5s
      retries: 60

  postgres15:
    image: ${POSTGRES15_IMAGE:-postgres:15.15}
    profiles: [postgres15]
    environment: *postgres-environment
    command: *postgres-command
    shm_size: 1gb
    ports: ["127.0.0.1::5432"]
    healthcheck: *postgres-health

  localstack:
    # Images after 4.14 want an account token.
    image: ${LOCALSTACK_IMAGE:-localstack/localstack:4.14.0}
    environment:
      SERVICES: sqs,sns
      # Queue URLs name the address they were asked for at, here the port Docker chose.
      SQS_ENDPOINT_STRATEGY: dynamic
      DISABLE_EVENTS: "1"
      SKIP_SSL_CERT_DOWNLOAD: "1"
    ports: ["127.0.0.1::4566"]
    volumes: ["./ready.d:/etc/localstack/init/ready.d:ro"]
    healthcheck:
      # The port answers before the script in ready.d has made the queues.
      test: [CMD-SHELL, "curl -fs http://127.0.0.1:4566/_localstack/init/ready | grep -q SUCCESSFUL"]
      interval: 1s
      timeout: 5s
      retries: 120

  # Plaintext only. The broker of localstack/kafka also has TLS and SASL.
  kafka:
    image: ${KAFKA_IMAGE:-apache/kafka:4.4.0}
    profiles: [kafka]
    environment:
      KAFKA_HEAP_OPTS: -Xmx384m
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_LISTENERS: CONTROLLER://127.0.0.1:9093,INTERNAL://127.0.0.1:19092,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://127.0.0.1:19092,HOST://127.0.0.1:${KAFKA_PORT:-9092}
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      # As in broker/server.properties.
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"
      KAFKA_GROUP_MIN_SESSION_TIMEOUT_MS: "1000"
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: "3"
      KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: "3"
      KAFKA_LOG_RETENTION_CHECK_INTERVAL_MS: "1000"
      KAFKA_LOG_SEGMENT_DELETE_DELAY_MS: "1000"
    ports: ["127.0.0.1:${KAFKA_PORT:-9092}:9092"]
    healthcheck:
      # Kafka's own tools would start a JVM each second. They wait for the broker once it listens.
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/19092"]
      interval: 1s
      timeout: 5s
      retries: 120

  # Not started by localstack/up: see dashboards/README.md.
  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    profiles: [metrics]
    command: [--config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    # The dispatcher is on the host. Docker Desktop knows the name by itself, Linux does not.
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes:
      - ../dashboards/prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../dashboards/targets.compose.yaml:/etc/prometheus/targets.yaml:ro
      - ../dashboards/alerts.yaml:/etc/prometheus/alerts.yaml:ro
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1:9090/-/ready"]
      interval: 1s
      timeout: 5s
      retries: 60

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    profiles: [metrics]
    environment:
      # Anyone on this machine may look, and nobody can log in.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/dashboards/overview.json
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    volumes:
      - ../dashboards/grafana/provisioning:/etc/grafana/provisioning:ro
      - ../dashboards/overview.json:/etc/dashboards/overview.json:ro
      - ../dashboards/internals.json:/etc/dashboards/internals.json:ro
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1:3000/api/health"]
      interval: 1s
      timeout: 5s
      retries: 60

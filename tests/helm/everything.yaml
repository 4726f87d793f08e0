# On top of the examples shards.yaml and production.yaml: the options that they leave out.
image:
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullSecrets: [registry]

defaults:
  settings: { pgbouncer: true, retention: 7d }
  kafka:
    brokers: ["kafka-1:9093", "kafka-2:9093"]
    tls: true
    ca: { secret: kafka-tls }
    clientCertificate: { secret: kafka-tls }
    sasl: scram-sha-256
    username: outbox
    password: { secret: kafka-login }
  pod:
    labels: { team: payments }
    annotations: { example.com/owner: payments }
    nodeSelector: { kubernetes.io/arch: amd64 }
    tolerations: [{ key: dedicated, operator: Exists }]
    priorityClassName: high
    env:
      OUTBOX_DATABASE_REGION: eu-west-1
      OTEL_EXPORTER_OTLP_HEADERS: { secretKeyRef: { name: traces, key: headers } }

outboxes:
  shard-1:
    source: first
    settings:
      log: debug
      logFormat: human
      databaseConnections: 8
      expectedRate: 1000000
      snsSafeAttributes: true
      batchSize: 200
      batchBytes: 33554432
      runLength: 20
      groupBatching: 2
      concurrency: 32
      minConcurrency: 8
      healLimit: 5m
      ignoreWarning: replication,reconciliation
      lease: 2m
      publishTimeout: 20s
      pollInterval: 500ms
      wakeUp: false
      maxAttempts: 20
      backoffBase: 2s
      backoffCap: 10m
      maxDeferAge: 2d
      breakerBase: 2s
      breakerCap: 20s
      sampleInterval: 30s
      shutdownGrace: 2m
    migration: { another: true, rolePrefix: first }
    database:
      schema: tenant
      owner: { secret: shard-1-owner, key: url, auth: rds-iam }
  shard-2:
    replicas: 0
    settings: { pgbouncer: false, retention: "" }
    migration: { enabled: false }
    disruptionBudget: { enabled: false }
    pod: { tolerations: [], priorityClassName: "" }
    image: { tag: 0.3.1 }
  shard-3:
    routes:
      order: arn:aws:sns:eu-west-1:123456789012:orders.fifo
      refund: webhook:https://refunds.example.com/$(HOME)
    webhook:
      format: payload
      headers: { secret: refunds }
      ca: { secret: refunds-tls }
      clientCertificate: { secret: refunds-tls }
      quoteIdempotencyKey: true
    serviceAccount:
      annotations: { eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/third" }
  shard-4:
    routes: { order: kafka:orders }
    kafka: { debezium: [customer] }
    embeddedHandler: true
    migration: { requireApplyFor: [receipt] }
    pod:
      sidecars:
        - name: proxy
          image: registry.example.com/proxy:1
          volumeMounts: [{ name: sockets, mountPath: /sockets }]
      volumes: [{ name: sockets, emptyDir: {} }]
      volumeMounts: [{ name: sockets, mountPath: /sockets }]

inboxes:
  billing:
    visibilityTimeout: 30s
    migration: { waitForPredecessors: true, takenOverQueues: [orders.fifo] }
  shipping:
    database: { secret: shipping-database, schema: shipping }
    webhook: { url: "http://shipping:8000/events" }
    migration: { enabled: false }
    kafka:
      topics: [orders, outbox.event.customer]
      group: shipping
      idHeader: id
      typeHeader: kind
      clientProperties: { secret: kafka-tuning }
      sasl: oauthbearer
      oauthUrl: https://login.example.com/token
      oauthScope: kafka
      startAt: "2027-01-31T08:00:00Z"
      contentType: application/avro
      resendTo: kafka:orders

reconcile:
  search:
    outboxes: [shard-1]
    database: { secret: search-database, schema: public }
    consumer: indexer
    shortEvery: off
    since: 7d
    aggregateTypes: [order, refund]
    eventTypes: [OrderPlaced]

console:
  resend: true
  kafka: { username: console, password: { key: console } }

networkPolicy:
  egress:
    kafka: [{ ports: [{ port: 9093 }] }]

monitoring:
  rules:
    alertLabels: { team: payments }
    exclude: [OutboxGateTooOld]
    docsUrl: https://git.example.com/outbox/

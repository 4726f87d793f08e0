# The guide is README.md. Complete values files are in examples/.

# No image is published: build one with `make image`, and push it to your registry.
image:
  repository: ""
  tag: "" # default: the chart's appVersion
  digest: "" # sha256:...; takes precedence over the tag
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# One entry per outbox: a database, a shard or a tenant's schema. A name starts with a letter, and
# has up to 40 lowercase letters, digits and hyphens. An entry takes every key of `defaults`, and
# those shown here.
outboxes: {}
#  shop:
#    database: { secret: shop-database }
#    # One destination: queueUrl (a queue's URL, a topic's ARN, kafka:TOPIC or inbox:NAME),
#    # webhook.url or routes. NAME is an entry of `inboxes` or `externalInboxes`.
#    # inbox:NAME+inbox:OTHER sends to several inboxes.
#    queueUrl: https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo
#    routes: { order: QUEUE_URL, refund: "webhook:URL", invoice: "inbox:NAME", parcel: "kafka:TOPIC" }
#    # These types get Debezium's `id` header. Without a topic, they go to outbox.event.TYPE.
#    # typeHeader repeats the event type under another name.
#    kafka: { debezium: [customer], typeHeader: eventType }
#    webhook: { url: "https://billing.example/events" }
#    # Your Rust application dispatches the types of migration.requireApplyFor. Others need `routes`.
#    embeddedHandler: true
#    source: shop # overrides the stored source; rarely needed
#    image: { tag: 0.11.0 } # pins this outbox, or tries a version on it first
#    serviceAccount: { annotations: {} } # its own account; keys as in `serviceAccounts`

# One entry per inbox, with the same keys except `source`. From `defaults`, it inherits neither
# `queueUrl` nor `migration.rolePrefix`.
inboxes: {}
#  billing:
#    database: { secret: billing-database, schema: billing }
#    # The queue to read, or a list of queues. Omit it with kafka.topics, or if an outbox above sends
#    # to inbox:billing. Write `none` if only an outbox outside this release does.
#    queueUrl: https://sqs.eu-west-1.amazonaws.com/123456789012/orders.fifo
#    webhook: { url: "http://billing:8000/events" } # or routes to webhooks
#    embeddedHandler: true # instead of those, if your Rust application dispatches this inbox
#    visibilityTimeout: 15s # SQS only
#    kafka: # instead of queueUrl; also the keys of defaults.kafka
#      topics: [orders]
#      group: billing # default: `outbox-` and the inbox's source
#      startAt: "2027-01-31T08:00:00Z" # for a topic that the inbox has never read
#      idHeader: id # identifies the records of other producers
#      typeHeader: kind # has their event type
#      contentType: application/avro # of their records that have no content-type header
#      # For console.resend: one of the topics, as kafka:TOPIC, or `inbox` to bypass Kafka.
#      resendTo: inbox # default: the only topic

# Inboxes that this release sends to, and does not run or migrate.
externalInboxes: {}
#  shipping:
#    database: { secret: shipping-database, schema: shipping } # also `auth` and `receiver`

# The services of an outbox.toml, instead of the entries above or beside them. The file has the
# program's options. So from `defaults`, a service takes only the keys shown below, `settings.log`
# and `settings.logFormat`.
system:
  file: "" # its text, of less than 256 KiB: pass --set-file system.file=outbox.toml
  variables: {} # for ${NAME}, as NAME: value, or NAME: { secretKeyRef: { name: ..., key: ... } }
  files: {} # by the relative path that the file names, as PATH: { secret: ..., key: ... }
  services: {} # those to run, each in one Deployment
#    billing:
#      database: { secret: billing-database } # as defaults.database, without `schema`
#      enabled: true # false only names its database, for routes and the console
#      variables: {} # merged over those above
#      files: {} # likewise
#      migration: { enabled: true, timeoutSeconds: 280, pod: {} }
#      # Also replicas, disruptionBudget, pod, image and serviceAccount, as for an outbox.

# Every outbox and inbox starts from these values. Maps are merged; lists are replaced.
defaults:
  replicas: 2
  # The destination of outboxes that have none of their own.
  queueUrl: ""

  database:
    # An existing Secret with one database URL per role. A pod mounts only the key that it needs.
    secret: ""
    schema: "" # default: `?schema=` in the URL, or the search_path; an inbox needs one
    auth: password # or rds-iam
    # Each role can also have its own `secret` and `auth`. Set here, they take precedence over an
    # entry's `database.secret` and `database.auth` too.
    dispatcher: { key: dispatcher } # dispatchers and receivers
    owner: { key: owner } # the migration
    reader: { key: reader } # reconciliation
    operator: { key: operator } # the console
    # Inboxes only: mounted by the outboxes that send to it. An outbox that shares the inbox's
    # `dispatcher` login uses that instead, unless the inbox's entry sets `receiver`.
    receiver: { key: receiver }

  # Options of `outbox run` in camel case, such as `batchSize: 200` or `retention: 7d`.
  # See docs/reference/commands.md. In an entry, `retention: ""` disables the default one.
  settings:
    logFormat: json
    shutdownGrace: 30s # in s or m; Kubernetes waits 10 s longer

  webhook:
    # format: payload # default: cloudevents
    # quoteIdempotencyKey: true # default: false
    # All files are optional, and are reloaded when their Secret changes.
    signingSecret: { secret: "", key: secret }
    headers: { secret: "", key: headers }
    ca: { secret: "", key: ca.crt } # trusted in addition to the system's
    clientCertificate: { secret: "" } # a Secret with tls.crt and tls.key

  # The connection of entries that send to kafka:TOPIC or read kafka.topics. Others ignore it.
  # The files are reloaded when their Secret changes.
  kafka:
    brokers: [] # HOST:PORT
    tls: false # a CA, a client certificate and aws-msk-iam turn it on too
    ca: { secret: "", key: ca.crt } # trusted instead of the system's
    clientCertificate: { secret: "" } # a Secret with tls.crt and tls.key
    # plain, scram-sha-256 or scram-sha-512, with a username and password.
    # Or aws-msk-iam, with the IAM role of the pod's service account.
    # Or oauthbearer, with the client's id and secret as username and password, and oauthUrl.
    sasl: ""
    oauthUrl: "" # the token endpoint
    oauthScope: ""
    username: ""
    password: { secret: "", key: password }
    clientProperties: { secret: "", key: client.properties } # of librdkafka, such as compression.type

  # A Job runs `outbox migrate` before each install and upgrade.
  migration:
    enabled: true
    roles: true # create the roles, and refresh their privileges
    rolePrefix: "" # default: `outbox`; for an inbox, its name with _ for -
    another: false # set it for every outbox that shares its database with another
    # Outboxes only: the service's own handler applies these aggregate types, without an inbox.
    # requireApplyFor: [order] # removing a type does not undo it
    # Inboxes only: a message is done only once its handler has committed outbox_apply.
    # requireApply: false # a new inbox has it; unset or null keeps the inbox's setting
    # Inboxes only: false is for a queue behind an SNS filter on a header or the body.
    # waitForPredecessors: false # unset or null keeps the inbox's setting, which is true at first
    # Inboxes only: an earlier consumer has handled what was sent to these queues before the inbox first reads them.
    # takenOverQueues: [orders.fifo]
    # Inboxes only: discard all other types. ["*"] takes all again; unset keeps the inbox's list.
    # eventTypes: [OrderPlaced]
    timeoutSeconds: 280 # keep it below Helm's --timeout, which is 5m by default
    pod: {} # merged over the entry's `pod`

  disruptionBudget:
    enabled: true
    maxUnavailable: 1

  # Applies to all pods, including those of reconciliation and the console.
  pod:
    # No CPU limit: a throttled dispatcher can lose its leases. Memory grows with batchBytes.
    resources:
      requests: { cpu: 100m, memory: 64Mi }
      limits: { memory: 256Mi }
    # NAME: value, or NAME: { secretKeyRef: { name: ..., key: ... } }
    # Allowed: AWS_*, OTEL_*, SSL_*, RUST_*, TOKIO_*, MALLOC_*, PG*, TZ, the proxy variables and
    # OUTBOX_DATABASE_REGION. The program's other options belong in `settings`.
    env:
      # A pod without a role of its own must not fall back to the node's.
      AWS_EC2_METADATA_DISABLED: "true"
    labels: {}
    annotations: {}
    nodeSelector: {}
    tolerations: []
    affinity: {}
    priorityClassName: ""
    # For dispatchers and receivers. The chart adds the selector of each Deployment.
    topologySpreadConstraints:
      - { topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
      - { topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
    securityContext:
      runAsNonRoot: true
      runAsUser: 65532
      runAsGroup: 65532
      fsGroup: 65532
      seccompProfile: { type: RuntimeDefault }
    # Containers that start before the program and stop after it, such as a database proxy.
    sidecars: []
    volumes: []
    volumeMounts: []

# An existing ConfigMap with the CA certificates of the databases, such as the RDS bundle. Every pod
# mounts it. End the URLs with ?sslmode=verify-full&sslrootcert=/etc/outbox/ca/ca.pem
databaseCa:
  configMap: ""
  key: ca.pem

# One account per component, named RELEASE-COMPONENT by default. For IRSA, add the annotation
# eks.amazonaws.com/role-arn. For EKS Pod Identity, associate the role with the name.
serviceAccounts:
  dispatcher: { create: true, name: "", annotations: {} }
  receiver: { create: true, name: "", annotations: {} }
  migration: { create: true, name: "", annotations: {} }
  reconcile: { create: true, name: "", annotations: {} }
  console: { create: true, name: "", annotations: {} }

# Scheduled reconciliation: one entry per consumer, and one pod for each of its outboxes.
reconcile: {}
#  billing: # the name of an inbox; `billing: {}` is enough
#    outboxes: [shop] # default: all; for an inbox without a queue, those that send to it
#    every: 1h # the full comparison
#    shortEvery: 1m # the recent and the missing messages; or off
#    olderThan: 15m
#    since: 7d
#    aggregateTypes: [order] # default: all; for an inbox without a queue, those routed to it
#    eventTypes: [OrderPlaced]
#    pod: {} # merged over defaults.pod
#  search: # any other consumer needs its database
#    database: { secret: search-database, schema: public }
#    consumer: search-indexer # the name passed to outbox_deduplicate

# One console for all outboxes and inboxes, behind oauth2-proxy.
console:
  enabled: false
  publicUrl: "" # such as https://outbox.example.com or https://tools.example.com/outbox
  operatorGroups: []
  viewerGroups: []
  userHeader: X-Forwarded-Email
  # Offer "Deliver what is missing". The console's account must be allowed to send to the queues
  # and topics, and its login needs the receiver role of each inbox that it writes to directly.
  resend: false
  kafka: {} # merged over defaults.kafka, for a login that may write to the inboxes' topics
  pod: {} # merged over defaults.pod
  proxy:
    image: quay.io/oauth2-proxy/oauth2-proxy:v7.15.6
    secret: "" # an existing Secret with the keys client-id, client-secret and cookie-secret
    args: [] # your provider's options, such as --provider=oidc and --oidc-issuer-url=URL
    volumeMounts: [] # of console.pod.volumes
    resources:
      requests: { cpu: 10m, memory: 32Mi }
      limits: { memory: 128Mi }
  ingress:
    enabled: false
    className: ""
    annotations: {}
    tlsSecret: ""

# Denies all traffic of the release's pods, except what is listed here.
networkPolicy:
  enabled: false
  # Lists of NetworkPolicy peers. An empty list admits nobody.
  metricsFrom: []
  consoleFrom: []
  # Lists of NetworkPolicy egress rules. Add `to` to restrict the addresses.
  egress:
    dns:
      - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    database: # also those of the inboxes that an outbox sends to
      - ports: [{ port: 5432 }]
    https: # SQS, SNS, STS and the console's identity provider
      - ports: [{ port: 443 }]
    podIdentity: # the EKS Pod Identity agent
      - to: [{ ipBlock: { cidr: 169.254.170.23/32 } }, { ipBlock: { cidr: "fd00:ec2::23/128" } }]
        ports: [{ port: 80 }]
    kafka: [] # every broker that the cluster advertises; required if an entry uses Kafka
    webhooks: [] # for dispatchers and receivers; required if there is a webhook

monitoring:
  # These two need the Prometheus Operator. `labels` are those that your Prometheus selects.
  podMonitor:
    enabled: false
    labels: {}
    interval: 15s
  rules:
    enabled: false
    labels: {}
    alerts: true # they cover all releases, so set false in all but one per Prometheus
    alertLabels: {} # added to every alert, for routing; they do not override `severity`
    exclude: [] # names of alerts
    docsUrl: "" # prefix of runbook links: the URL of the directory that contains docs/
  # ConfigMaps for Grafana's dashboard sidecar. Enable them in one release per Grafana.
  dashboards:
    enabled: false
    labels: { grafana_dashboard: "1" }
    annotations: {}

# With these rules, Prometheus also alerts if a service never starts.
groups:
  - name: outbox-expected
    rules:
      - {record: "outbox:expected", expr: vector(1), labels: {outbox: orders.public}}
      - {record: "outbox:expected", expr: vector(1), labels: {outbox: orders.inbox}}
      - {record: "outbox:expected", expr: vector(1), labels: {outbox: payments.public}}
      - {record: "outbox:expected", expr: vector(1), labels: {outbox: payments.inbox}}

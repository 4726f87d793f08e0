global:
  scrape_interval: 15s # the alerts need 15 to 30 s
  evaluation_interval: 15s

rule_files:
  - ../../dashboards/alerts.yaml
  - expected.yaml

scrape_configs:
  - job_name: outbox # the alerts select this name
    static_configs:
      - targets: ["127.0.0.1:9464", "127.0.0.1:9465"]

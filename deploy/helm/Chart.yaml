apiVersion: v2
name: ordered-outbox
description: Dispatchers, receivers, migrations, reconciliation and the console of ordered-outbox
type: application
version: 0.11.0
appVersion: 0.11.0
# Sidecar containers are enabled by default since 1.29.
kubeVersion: ">=1.29.0-0"

{{- /* A Deployment and a disruption budget for each outbox and inbox. */ -}}
{{- $entries := include "outbox.entries" . | fromJson }}
{{- range $name, $entry := $entries }}
{{- $id := dict "root" $ "component" .component "outbox" $name "name" .deployment }}
{{- $isInbox := eq .component "receiver" }}
{{- $login := include "outbox.login" (list . "dispatcher") | fromJson }}
{{- $files := dict "database-url" $login }}
{{- $args := list (ternary "receive" "run" .receives) }}

{{- /* Variables instead of flags, so that `kubectl exec ... outbox check` has the same settings. */}}
{{- $env := include "outbox.commonEnv" (list . $login) | fromJson }}
{{- range $key, $value := omit .settings "databaseConnections" }}
  {{- $_ := set $env (printf "OUTBOX_%s" (snakecase $key | upper)) $value }}
{{- end }}
{{- /* YAML reads an unquoted `off` as false. */}}
{{- if kindIs "bool" .settings.healLimit }}{{ $_ := set $env "OUTBOX_HEAL_LIMIT" "off" }}{{ end }}
{{- with .settings.databaseConnections }}
  {{- $args = append $args (printf "--database-connections=%d" (int .)) }}
{{- end }}
{{- /* The program's name of each destination that is an inbox. */}}
{{- $inboxes := dict }}
{{- range $inbox, $types := include "outbox.inboxRoutes" . | fromJson }}
  {{- $access := include "outbox.inboxAccess" (list $ $entries $entry $inbox) | fromJson }}
  {{- $_ := set $inboxes $inbox $access.destination }}
  {{- with $access.login }}
    {{- $prefix := replace "-" "_" $inbox | upper }}
    {{- $_ := set $files (print "inbox-" $inbox) . }}
    {{- $_ := set $env (print $prefix "_DATABASE_URL_FILE") (print "/run/secrets/outbox/inbox-" $inbox) }}
    {{- $_ := set $env (print $prefix "_DATABASE_AUTH") .auth }}
  {{- end }}
{{- end }}
{{- $queueUrl := include "outbox.destination" (list .path $inboxes (.queueUrl | default "")) }}
{{- $routes := list }}
{{- range $type, $url := .routes }}
  {{- $routes = append $routes (printf "%s=%s" $type (include "outbox.destination" (list $entry.path $inboxes $url))) }}
{{- end }}
{{- include "outbox.merge" (list $env (dict
  (ternary "OUTBOX_RECEIVE_QUEUE_URL" "OUTBOX_QUEUE_URL" $isInbox) $queueUrl
  "OUTBOX_ROUTES" (join "," $routes)
  "OUTBOX_WEBHOOK" .webhook.url
  "OUTBOX_EMBEDDED_HANDLER" (.embeddedHandler | default "")
  "OUTBOX_SOURCE" .source
  "OUTBOX_VISIBILITY_TIMEOUT" .visibilityTimeout
  "OUTBOX_LISTEN" "[::]:9464"
)) }}
{{- if include "outbox.usesKafka" . }}
  {{- include "outbox.connectKafka" (list .kafka $env $files) }}
  {{- include "outbox.merge" (list $env (dict
    "OUTBOX_KAFKA_DEBEZIUM" (join "," .kafka.debezium)
    "OUTBOX_RECEIVE_KAFKA_TOPICS" (join "," .kafka.topics)
    "OUTBOX_KAFKA_GROUP" .kafka.group
    "OUTBOX_KAFKA_ID_HEADER" .kafka.idHeader
    "OUTBOX_KAFKA_TYPE_HEADER" .kafka.typeHeader
    "OUTBOX_KAFKA_START_AT" .kafka.startAt
    "OUTBOX_KAFKA_CONTENT_TYPE" .kafka.contentType
  )) }}
{{- end }}
{{- if include "outbox.webhooks" . }}
  {{- $_ := set $env "OUTBOX_WEBHOOK_FORMAT" .webhook.format }}
  {{- $_ := set $env "OUTBOX_WEBHOOK_QUOTE_IDEMPOTENCY_KEY" .webhook.quoteIdempotencyKey }}
  {{- $client := .webhook.clientCertificate.secret }}
  {{- range $file, $reference := dict
    "secret" .webhook.signingSecret
    "headers" .webhook.headers
    "ca" .webhook.ca
    "cert" (dict "secret" $client "key" "tls.crt")
    "key" (dict "secret" $client "key" "tls.key")
  }}
  {{- if $reference.secret }}
    {{- $_ := set $files (print "webhook-" $file) $reference }}
    {{- $_ := set $env (printf "OUTBOX_WEBHOOK_%s_FILE" (upper $file)) (print "/run/secrets/outbox/webhook-" $file) }}
  {{- end }}
  {{- end }}
{{- end }}

{{- $grace := .settings.shutdownGrace }}
{{- $seconds := mul (trimAll "sm" $grace | atoi) (hasSuffix "m" $grace | ternary 60 1) }}
{{- include "outbox.deployment" (list . $id (dict "args" $args "env" $env "files" $files) $seconds) }}
{{- end }}

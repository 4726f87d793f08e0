{{/* (list TARGET SOURCE): merges SOURCE into TARGET. Here false, 0, "" and [] always override. */}}
{{- define "outbox.merge" -}}
{{- $target := first . -}}
{{- range $key, $value := last . -}}
  {{- if and (kindIs "map" $value) (kindIs "map" (get $target $key)) -}}
    {{- include "outbox.merge" (list (get $target $key) $value) -}}
  {{- else -}}
    {{- $_ := set $target $key $value -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
All outboxes and inboxes with their defaults applied, as a JSON object by name. Each also has its
`path` in the values, its `component`, and the names of its `deployment` and service `account`.
An inbox without a queue is a `receiver` too, so that it keeps its Deployment when it gets one.
`receives` is true for an inbox that reads a queue or Kafka topics. An inbox lists its queues in
`queues`, and its `queueUrl` has them as the program takes them, joined with commas.
*/}}
{{- define "outbox.entries" -}}
{{- $entries := dict -}}
{{- range $section, $component := dict "outboxes" "dispatcher" "inboxes" "receiver" -}}
{{- range $name, $own := get $.Values $section -}}
  {{- if hasKey $entries $name -}}
    {{- fail (printf "outboxes.%s and inboxes.%s would share their metrics: rename one" $name $name) -}}
  {{- end -}}
  {{- $entry := deepCopy $.Values.defaults -}}
  {{- $_ := set $entry "image" (deepCopy $.Values.image) -}}
  {{- if or (eq $component "receiver") $own.routes $own.embeddedHandler ($own.webhook).url (include "outbox.hasDebeziumRoutes" (dict "kafka" $own.kafka "queueUrl" $entry.queueUrl)) -}}
    {{- $_ := unset $entry "queueUrl" -}}
  {{- end -}}
  {{- if eq $component "receiver" -}}
    {{- $_ := unset $entry.migration "rolePrefix" -}}
  {{- end -}}
  {{- if ($own.image).tag -}}
    {{- $_ := unset $entry.image "digest" -}}
  {{- end -}}
  {{- include "outbox.merge" (list $entry $own) -}}
  {{- if eq $component "receiver" -}}
    {{- $queues := include "outbox.queues" $entry | fromJsonArray -}}
    {{- $_ := set $entry "queues" $queues -}}
    {{- $_ := set $entry "queueUrl" (join "," $queues) -}}
  {{- end -}}
  {{- $_ := set $entry "path" (printf "%s.%s" $section $name) -}}
  {{- $_ := set $entry "component" $component -}}
  {{- $_ := set $entry "receives" (and (eq $component "receiver") (not (empty (or $entry.queueUrl $entry.kafka.topics)))) -}}
  {{- $_ := set $entry "deployment" (include "outbox.name" (list $ $component $name)) -}}
  {{- $_ := set $entry "account" (include "outbox.account" (list $ $component)) -}}
  {{- if hasKey $own "serviceAccount" -}}
    {{- $_ := set $entry "account" ($own.serviceAccount.name | default $entry.deployment) -}}
  {{- end -}}
  {{- $_ := set $entries $name $entry -}}
{{- end -}}
{{- end -}}
{{- toJson $entries -}}
{{- end -}}

{{/* INBOX: the URLs in its `queueUrl`, as a JSON list. A comma in a placeholder separates nothing. */}}
{{- define "outbox.queues" -}}
{{- $queues := list -}}
{{- range kindIs "slice" .queueUrl | ternary .queueUrl (list (.queueUrl | default "none")) -}}
  {{- $queues = concat $queues (empty (include "outbox.hasPlaceholder" .) | ternary (splitList "," .) (list .)) -}}
{{- end -}}
{{- without $queues "none" "" | uniq | toJson -}}
{{- end -}}

{{/* (list ENTRY ROLE): the secret, key and auth of one database role, as JSON. */}}
{{- define "outbox.login" -}}
{{- $database := (first .).database -}}
{{- $role := get $database (last .) -}}
{{- $secret := $role.secret | default $database.secret -}}
{{- if not $secret -}}
  {{- fail (printf "%s.database.secret is missing: name the Secret with the URL of the role %s" (first .).path (last .)) -}}
{{- end -}}
{{- dict "secret" $secret "key" $role.key "auth" ($role.auth | default $database.auth) | toJson -}}
{{- end -}}

{{/* (list ENTRY LOGIN): the variables that every command reads, as JSON. */}}
{{- define "outbox.commonEnv" -}}
{{- $entry := first . -}}
{{- dict
  "DATABASE_URL_FILE" "/run/secrets/outbox/database-url"
  "OUTBOX_DATABASE_AUTH" (last .).auth
  "OUTBOX_SCHEMA" $entry.database.schema
  "OUTBOX_LOG" $entry.settings.log
  "OUTBOX_LOG_FORMAT" $entry.settings.logFormat
| toJson -}}
{{- end -}}

{{/* INBOX: where the console resends its missing messages, as the program names it. */}}
{{- define "outbox.resendTarget" -}}
{{- if and .kafka.topics (ne (.kafka.resendTo | default "") "inbox") -}}
  {{- .kafka.resendTo | default (print "kafka:" (first .kafka.topics)) -}}
{{- else if eq (len .queues) 1 -}}
  {{- .queueUrl -}}
{{- else -}}
  {{- /* Of several queues, a resend could take another than its producer's, and be overtaken. */ -}}
  {{- print "inbox:" .database.schema -}}
{{- end -}}
{{- end -}}

{{/* ENTRY: the URLs of its webhooks, each followed by a space. */}}
{{- define "outbox.webhooks" -}}
{{- with .webhook.url }}{{ . }} {{ end -}}
{{- range .routes }}{{ if hasPrefix "webhook:" . }}{{ trimPrefix "webhook:" . }} {{ end }}{{ end -}}
{{- end -}}

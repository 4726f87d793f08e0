{{- /* Rejects mistakes that values.schema.json cannot express. It renders nothing. */ -}}
{{- $entries := include "outbox.entries" . | fromJson }}
{{- if not (or $entries (include "outbox.services" . | fromJson)) }}
  {{- fail "nothing to install: list at least one entry in `outboxes` or `inboxes`, or a service in `system.services`" }}
{{- end }}
{{- $seen := dict }}
{{- range $name, $entry := $entries }}
  {{- $isInbox := eq .component "receiver" }}
  {{- $destinations := compact (list .webhook.url (or .routes (include "outbox.hasDebeziumRoutes" .)) (ternary "" .queueUrl $isInbox)) }}
  {{- if .embeddedHandler }}
    {{- if and $isInbox $destinations }}
      {{- fail (printf "%s.embeddedHandler gets all messages of the inbox: remove webhook.url and routes" .path) }}
    {{- else if and (not $isInbox) (or .webhook.url .queueUrl) }}
      {{- fail (printf "%s.embeddedHandler excludes queueUrl and webhook.url, which take all types: list the other types in routes" .path) }}
    {{- end }}
  {{- else if ne (len $destinations) 1 }}
    {{- $choices := ternary "webhook.url and routes" "queueUrl, webhook.url and routes" $isInbox }}
    {{- if include "outbox.hasDebeziumRoutes" . }}{{ $choices = print $choices "; kafka.debezium counts as routes" }}{{ end }}
    {{- if not $destinations }}{{ $choices = print $choices ", or embeddedHandler for a handler in a Rust application" }}{{ end }}
    {{- fail (printf "%s has %d destinations: set exactly one of %s" .path (len $destinations) $choices) }}
  {{- end }}
  {{- if and $isInbox (not .database.schema) }}
    {{- fail (printf "%s.database.schema is missing: an inbox needs a schema of its own" .path) }}
  {{- end }}

  {{- /* A default may apply to only some entries, but an entry's own option must take effect. */}}
  {{- $own := get (ternary $.Values.inboxes $.Values.outboxes $isInbox) $name }}
  {{- if and $own.webhook (not (include "outbox.webhooks" .)) }}
    {{- fail (printf "%s.webhook has no effect: set webhook.url, or a route to a webhook" .path) }}
  {{- end }}
  {{- range $file := list "signingSecret" "headers" "ca" }}
    {{- if and (dig "webhook" $file "key" "" $own) (not (get $entry.webhook $file).secret) }}
      {{- fail (printf "%s.webhook.%s.secret is missing: name the Secret that has the key" $entry.path $file) }}
    {{- end }}
  {{- end }}
  {{- if and ($own.migration).eventTypes (not (and $isInbox .migration.enabled)) }}
    {{- fail (printf "%s.migration.eventTypes has no effect: remove it, or set it on an inbox whose migration is enabled" .path) }}
  {{- end }}
  {{- if and ($own.migration).takenOverQueues (not (and $isInbox .migration.enabled)) }}
    {{- fail (printf "%s.migration.takenOverQueues has no effect: remove it, or set it on an inbox whose migration is enabled" .path) }}
  {{- end }}
  {{- if and (kindIs "bool" ($own.migration).waitForPredecessors) (not (and $isInbox .migration.enabled)) }}
    {{- fail (printf "%s.migration.waitForPredecessors has no effect: remove it, or set it on an inbox whose migration is enabled" .path) }}
  {{- end }}
  {{- if kindIs "bool" ($own.migration).requireApply }}
    {{- if not $isInbox }}
      {{- fail (printf "%s.migration.requireApply has no effect: it is for an inbox, so list an outbox's types in requireApplyFor" .path) }}
    {{- else if not .migration.enabled }}
      {{- fail (printf "%s.migration.requireApply has no effect: enable the migration, or set requireApply to null" .path) }}
    {{- end }}
  {{- end }}
  {{- if and (not $isInbox) .migration.enabled }}
    {{- /* The pods would refuse to start, but only after the migration has stopped the old ones from finishing these messages. */}}
    {{- range $type := .migration.requireApplyFor }}
      {{- $destination := get ($entry.routes | default dict) $type | default $entry.queueUrl | default "" }}
      {{- if or (and $destination (not (hasPrefix "webhook:" $destination))) (has $type ($entry.kafka.debezium | default list)) }}
        {{- fail (printf "%s.migration.requireApplyFor has %s, which goes to a queue, topic or inbox: route it to its handler's webhook, or leave it to embeddedHandler" $entry.path $type) }}
      {{- end }}
    {{- end }}
  {{- else if ($own.migration).requireApplyFor }}
    {{- fail (printf "%s.migration.requireApplyFor has no effect: remove it, or set it on an outbox whose migration is enabled" .path) }}
  {{- end }}

  {{- if $isInbox }}
    {{- $senders := include "outbox.senders" (list $entries $name) | fromJson }}
    {{- /* Its pods would be ready, and no alert would fire, while the queue fills. */}}
    {{- if not (or $own.queueUrl .receives $senders) }}
      {{- fail (printf "%s.queueUrl is missing, and no outbox sends to inbox:%s: set the queue's URL or kafka.topics, add such a route, or set `queueUrl: none` if an outbox outside this release delivers straight into it" .path $name) }}
    {{- end }}
    {{- if or $senders (hasPrefix "inbox:" (include "outbox.resendTarget" .)) }}
      {{- include "outbox.checkInboxSchema" (list .path .database.schema) }}
    {{- end }}
    {{- if and .visibilityTimeout (not .queueUrl) }}
      {{- fail (printf "%s.visibilityTimeout has no effect: remove it, or set queueUrl to an SQS queue's URL" .path) }}
    {{- end }}
    {{- if and ($own.database).receiver (not $senders) }}
      {{- fail (printf "%s.database.receiver has no effect: remove it, or route an outbox to inbox:%s" .path $name) }}
    {{- end }}
  {{- else if ($own.database).receiver }}
    {{- fail (printf "%s.database.receiver has no effect: set it on the inbox that this outbox sends to" .path) }}
  {{- end }}

  {{- /* What no two entries may share, and why. */}}
  {{- $unique := dict }}
  {{- range $role := ternary (list "dispatcher" "owner") (list "dispatcher") .migration.enabled }}
    {{- $login := include "outbox.login" (list $entry $role) | fromJson }}
    {{- $schema := $entry.database.schema | default "public" }}
    {{- $what := printf "the key %s of the Secret %s with the schema %q" $login.key $login.secret $schema }}
    {{- $_ := set $unique $what "that is one table, so give each its own database.secret or database.schema" }}
  {{- end }}
  {{- range .queues }}
    {{- $_ := set $unique (print "the queue " .) "each would get only part of the messages, so use a topic and two queues" }}
  {{- end }}
  {{- with .source }}
    {{- $_ := set $unique (print "the source " .) "SQS or a consumer would drop messages with equal ids, so change one" }}
  {{- end }}
  {{- range $what, $why := $unique }}
    {{- with get $seen $what }}
      {{- fail (printf "%s and %s both use %s: %s" . $entry.path $what $why) }}
    {{- end }}
    {{- $_ := set $seen $what $entry.path }}
  {{- end }}
{{- end }}

{{- range $name, $inbox := .Values.externalInboxes }}
  {{- $path := print "externalInboxes." $name }}
  {{- if hasKey $.Values.inboxes $name }}
    {{- fail (printf "inboxes.%s and %s are both inbox:%s: remove or rename one" $name $path $name) }}
  {{- else if not (include "outbox.senders" (list $entries $name) | fromJson) }}
    {{- fail (printf "%s has no effect: remove it, or route an outbox to inbox:%s" $path $name) }}
  {{- end }}
  {{- include "outbox.checkInboxSchema" (list $path .database.schema) }}
{{- end }}

{{- /* Rejects mistakes that values.schema.json cannot express. It renders nothing. */ -}}
{{- $entries := include "outbox.entries" . | fromJson }}
{{- if not $entries }}
  {{- fail "nothing to install: list at least one entry in `outboxes` or `inboxes`" }}
{{- end }}
{{- $seen := dict }}
{{- range $entry := $entries }}
  {{- $isInbox := eq .component "receiver" }}
  {{- $destinations := compact (list .webhook.url .routes (ternary "" .queueUrl $isInbox)) }}
  {{- if ne (len $destinations) 1 }}
    {{- $choices := ternary "webhook.url and routes" "queueUrl, webhook.url and routes" $isInbox }}
    {{- fail (printf "%s has %d destinations: set exactly one of %s" .path (len $destinations) $choices) }}
  {{- end }}
  {{- if and $isInbox (not .database.schema) }}
    {{- fail (printf "%s.database.schema is missing: an inbox needs a schema of its own" .path) }}
  {{- end }}

  {{- /* What no two entries may share, and why. */}}
  {{- $unique := dict }}
  {{- range $role := ternary (list "dispatcher" "owner") (list "dispatcher") .migration.enabled }}
    {{- $login := include "outbox.login" (list $entry $role) | fromJson }}
    {{- $schema := $entry.database.schema | default "public" }}
    {{- $what := printf "the key %s of the Secret %s with the schema %q" $login.key $login.secret $schema }}
    {{- $_ := set $unique $what "that is one table, so give each its own database.secret or database.schema" }}
  {{- end }}
  {{- if $isInbox }}
    {{- $_ := set $unique (print "the queue " .queueUrl) "each would get only part of the messages, so use a topic and two queues" }}
  {{- end }}
  {{- with .source }}
    {{- $_ := set $unique (print "the source " .) "SQS would drop messages with equal ids, so change one" }}
  {{- end }}
  {{- range $what, $why := $unique }}
    {{- with get $seen $what }}
      {{- fail (printf "%s and %s both use %s: %s" . $entry.path $what $why) }}
    {{- end }}
    {{- $_ := set $seen $what $entry.path }}
  {{- end }}
{{- end }}

{{- /* A Deployment and a migration Job for each chosen service of outbox.toml. */ -}}
{{- $services := include "outbox.services" . | fromJson }}
{{- if and (.Values.system).file (not $services) }}
  {{- fail "system.file has no effect: list the services to run in system.services" }}
{{- end }}
{{- range $name, $service := $services }}
  {{- $entry := replace "_" "-" $name }}
  {{- if or (hasKey $.Values.outboxes $entry) (hasKey $.Values.inboxes $entry) }}
    {{- fail (printf "%s has the name of an entry in `outboxes` or `inboxes`: remove or rename one" .path) }}
  {{- end }}
  {{- $own := get $.Values.system.services $name }}
  {{- if ($own.database).schema }}
    {{- fail (printf "%s.database.schema has no effect: remove it, since system.file names the schemas" .path) }}
  {{- end }}
  {{- include "outbox.checkImage" (list $ .image .path ($own.image | default dict)) }}
  {{- /* Variables instead of flags, so that `kubectl exec ... outbox check` has the same settings. */}}
  {{- $env := dict "OUTBOX_SERVICE" $name "OUTBOX_LOG" .settings.log "OUTBOX_LOG_FORMAT" .settings.logFormat }}

  {{- $run := dict
    "args" (list "run") "env" (merge (dict "OUTBOX_LISTEN" "[::]:9464") $env) "files" (.files | default dict)
    "system" true
  }}
  {{- include "outbox.connectService" (list $ $name "dispatcher" $run) }}
  {{- range $peer, $role := .peers }}
    {{- if $service.hasLogin }}
      {{- include "outbox.connectPeer" (list $ $name $peer $run) }}
    {{- else }}
      {{- include "outbox.connectService" (list $ $peer $role $run) }}
    {{- end }}
  {{- end }}
  {{- range $peer, $_ := .optionalPeers }}
    {{- include "outbox.connectOptionalPeer" (list $ $name $service $peer $run) }}
  {{- end }}
  {{- $grace := include "outbox.serviceGrace" $service | atoi }}
  {{- $id := dict "root" $ "component" .component "service" $name "name" .deployment }}
  {{- include "outbox.deployment" (list . $id $run $grace) }}

  {{- if .migration.enabled }}
    {{- $migrate := dict "args" (list "migrate") "env" $env "files" dict "system" true }}
    {{- include "outbox.connectService" (list $ $name "owner" $migrate) }}
    {{- $id := dict "root" $ "component" "migration" "service" $name "name" (include "outbox.name" (list $ "migration" $name)) }}
    {{- include "outbox.migration" (list . $id $migrate) }}
  {{- end }}
{{- end }}

{{- /* A Job for each outbox and inbox. There is no rollback hook: the schema stays. */ -}}
{{- range $name, $entry := include "outbox.entries" . | fromJson }}
{{- if .migration.enabled }}
{{- $id := dict "root" $ "component" "migration" "outbox" $name "name" (include "outbox.name" (list $ "migration" $name)) }}
{{- $isInbox := eq .component "receiver" }}
{{- $login := include "outbox.login" (list . "owner") | fromJson }}
{{- $args := list "migrate" }}
{{- if $isInbox }}
  {{- $args = append $args "--inbox" }}
  {{- if kindIs "bool" .migration.requireApply }}
    {{- $args = append $args (ternary "--require-apply" "--require-apply=false" .migration.requireApply) }}
  {{- end }}
  {{- if kindIs "bool" .migration.waitForPredecessors }}
    {{- $args = append $args (print "--wait-for-predecessors=" .migration.waitForPredecessors) }}
  {{- end }}
  {{- range .migration.takenOverQueues }}{{ $args = append $args (print "--taken-over-queue=" .) }}{{ end }}
  {{- range .migration.eventTypes }}{{ $args = append $args (print "--event-type=" .) }}{{ end }}
{{- else }}
  {{- range .migration.requireApplyFor }}{{ $args = append $args (print "--require-apply-for=" .) }}{{ end }}
{{- end }}
{{- if .migration.another }}
  {{- $args = append $args "--another" }}
{{- end }}
{{- if .migration.roles }}
  {{- $prefix := .migration.rolePrefix | default (ternary (replace "-" "_" $name) "outbox" $isInbox) }}
  {{- $args = append $args (print "--roles=" $prefix) }}
{{- end }}
{{- $env := include "outbox.commonEnv" (list . $login) | fromJson }}
{{- include "outbox.migration" (list . $id (dict "args" $args "env" $env "files" (dict "database-url" $login))) }}
{{- end }}
{{- end }}

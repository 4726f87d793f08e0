{{- with .Values.console }}
{{- if .enabled }}
{{- $name := include "outbox.name" (list $ "console") }}
{{- $id := dict "root" $ "component" "console" "name" $name }}
{{- $url := required "console.publicUrl is missing: set the URL that users open" .publicUrl | trimSuffix "/" }}
{{- if not (or .operatorGroups .viewerGroups) }}
  {{- fail "nobody could use the console: set console.operatorGroups or console.viewerGroups" }}
{{- end }}

{{- /* It listens on loopback, so only the pod's own containers can claim an identity. */}}
{{- $args := list "console" "--listen=127.0.0.1:9470" "--trusted-proxy=127.0.0.1"
  (print "--public-url=" $url) (print "--user-header=" .userHeader)
}}
{{- range .operatorGroups }}{{ $args = append $args (print "--operator-group=" .) }}{{ end }}
{{- range .viewerGroups }}{{ $args = append $args (print "--viewer-group=" .) }}{{ end }}
{{- $files := dict }}
{{- $auth := "" }}
{{- range $outbox, $entry := include "outbox.entries" $ | fromJson }}
  {{- $login := include "outbox.login" (list . "operator") | fromJson }}
  {{- if and $auth (ne $auth $login.auth) }}
    {{- fail (printf "the console uses one method for all databases: set %s.database.operator.auth to %s" .path $auth) }}
  {{- end }}
  {{- $auth = $login.auth }}
  {{- $_ := set $files $outbox $login }}
  {{- $connect := printf "--connect=%s,url-file=/run/secrets/outbox/%s" $outbox $outbox }}
  {{- with .database.schema }}{{ $connect = print $connect ",schema=" . }}{{ end }}
  {{- if and $.Values.console.resend (eq .component "receiver") }}
    {{- $connect = print $connect ",queue-url=" (include "outbox.resendTarget" .) }}
  {{- end }}
  {{- $args = append $args $connect }}
{{- end }}
{{- $settings := $.Values.defaults.settings }}
{{- $env := dict "OUTBOX_DATABASE_AUTH" $auth "OUTBOX_LOG" $settings.log "OUTBOX_LOG_FORMAT" $settings.logFormat }}
{{- with include "outbox.consoleKafka" $ | fromJson }}
  {{- include "outbox.connectKafka" (list . $env $files) }}
{{- end }}
{{- /* The proxy needs no AWS credentials. */}}
{{- $own := dict "annotations" (dict "eks.amazonaws.com/skip-containers" "oauth2-proxy") }}
{{- $system := not (empty ($.Values.system).services) }}
{{- if $system }}
  {{- $_ := set $own "env" ($.Values.system.variables | default dict) }}
  {{- range $service, $_ := (include "outbox.systemFile" $ | fromJson).service }}
    {{- include "outbox.connectService" (list $ $service "operator" (dict "env" $env "files" $files)) }}
  {{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "outbox.metadata" $id }}
spec:
  # Never two: bulk actions are kept in memory.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "outbox.selector" $id | nindent 6 }}
  template:
    {{- include "outbox.pod" (merge (dict
      "image" $.Values.image "account" (include "outbox.account" (list $ "console"))
      "pods" (list $.Values.defaults.pod $own .pod) "args" $args "env" $env "files" $files "system" $system
      "containers" (list (include "outbox.proxy" . | fromYaml))
    ) $id) | nindent 4 }}
---
apiVersion: v1
kind: Service
{{ include "outbox.metadata" $id }}
spec:
  selector: {{- include "outbox.selector" $id | nindent 4 }}
  ports:
    - { name: http, port: 80, targetPort: http }
{{- if .ingress.enabled }}
{{- $path := include "outbox.urlPath" $url }}
{{- $host := regexReplaceAll `^https?://|:[0-9]+$` (trimSuffix $path $url) "" }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "outbox.metadata" (merge (dict "annotations" .ingress.annotations) $id) }}
spec:
  {{- with .ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .ingress.tlsSecret }}
  tls:
    - { hosts: [{{ quote $host }}], secretName: {{ quote . }} }
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ $path | default "/" | quote }}
            pathType: Prefix
            backend:
              service: { name: {{ quote $name }}, port: { name: http } }
{{- end }}
{{- end }}
{{- end }}

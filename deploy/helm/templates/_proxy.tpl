{{/* .Values.console: the oauth2-proxy container. The console checks groups, so any domain may sign in. */}}
{{- define "outbox.proxy" -}}
{{- $secret := required "console.proxy.secret is missing: name a Secret with client-id, client-secret and cookie-secret" .proxy.secret -}}
{{- $own := join " " .proxy.args -}}
name: oauth2-proxy
image: {{ quote .proxy.image }}
args:
  - --http-address=:4180
  - --upstream=http://127.0.0.1:9470/
  - {{ printf "--redirect-url=%s/oauth2/callback" (trimSuffix "/" .publicUrl) | quote }}
  {{- with include "outbox.urlPath" .publicUrl }}
  - --proxy-prefix={{ . }}/oauth2
  - --cookie-path={{ . }}
  {{- end }}
  - --cookie-secure={{ hasPrefix "https:" .publicUrl }}
  - --cookie-samesite=lax
  # Groups are read at sign-in, so this bounds how long a removed member keeps access.
  - --cookie-expire=8h
  {{- if not (regexMatch "--email-domain|--authenticated-emails-file" $own) }}
  - --email-domain=*
  {{- end }}
  {{- /*
  In the header, the group `x,oncall` looks like two. Only the proxy can compare whole names. It admits
  a member of any allowed group, so these must not widen a restriction of the user's.
  */}}
  {{- if not (regexMatch `--(allowed-group|allowed-role|config)\b` $own) }}
  {{- range concat (.operatorGroups | default list) (.viewerGroups | default list) | uniq }}
  {{- /* It reads the value as CSV. */}}
  {{- $group := contains `"` . | ternary (replace `"` `""` . | printf `"%s"`) . | trim }}
  - {{ include "outbox.literal" (print "--allowed-group=" $group) }}
  {{- end }}
  {{- /* These would now also request the scope `groups`, which an identity provider may not know. */}}
  {{- if and (regexMatch `--provider[= ](oidc|keycloak-oidc|entra-id)\b` $own) (not (contains "--scope" $own)) }}
  - --scope=openid email profile
  {{- end }}
  {{- end }}
  - --skip-auth-route=GET=^/healthz$
  - --exclude-logging-path=/healthz,/ping
  {{- range .proxy.args }}
  - {{ toJson . }}
  {{- end }}
env:
  {{- range list "client-id" "client-secret" "cookie-secret" }}
  - name: OAUTH2_PROXY_{{ replace "-" "_" . | upper }}
    valueFrom:
      secretKeyRef: { name: {{ quote $secret }}, key: {{ . }} }
  {{- end }}
ports:
  - { name: http, containerPort: 4180 }
# The kubelet cannot reach the console on loopback, so this probe passes through the proxy.
readinessProbe:
  httpGet: { path: /healthz, port: http }
  periodSeconds: 5
  timeoutSeconds: 3
livenessProbe:
  httpGet: { path: /ping, port: http }
  timeoutSeconds: 3
resources: {{- toYaml .proxy.resources | nindent 2 }}
securityContext: {{- include "outbox.restricted" . | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- with .proxy.volumeMounts }}
volumeMounts: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

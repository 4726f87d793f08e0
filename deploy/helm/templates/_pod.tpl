{{/*
The template of every pod. Besides the keys of outbox.selector, it takes:
  image, account
  pods        `pod` values, merged in this order
  args, env   of the program; empty variables are left out
  files       {secret, key, optional} by file name, mounted in /run/secrets/outbox
  system      optional: true mounts outbox.toml beside the files
  port        optional: serves metrics and probes
  spec        optional: further fields of the pod
  containers  optional: further containers
*/}}
{{- define "outbox.pod" -}}
{{- $pod := dict -}}
{{- range .pods }}{{ include "outbox.merge" (list $pod (deepCopy (. | default dict))) }}{{ end -}}
{{- $selector := include "outbox.selector" . | fromYaml -}}
{{- $restricted := include "outbox.restricted" . | fromYaml -}}
{{- $ca := .root.Values.databaseCa -}}
{{- if .system -}}
  {{- /* A pod carries its own file. All revisions would share a ConfigMap, or Helm would delete the old one,
         and an old pod that restarts after a broken upgrade would then fail too. */ -}}
  {{- include "outbox.merge" (list $pod (dict "annotations" (dict "ordered-outbox/system" .root.Values.system.file))) -}}
  {{- include "outbox.checkFileSize" (list .root.Values.system.file $pod.annotations) -}}
  {{- $_ := set .env "OUTBOX_CONFIG" "/run/secrets/outbox/outbox.toml" -}}
  {{- range $name, $_ := $pod.env -}}
    {{- if get $.env $name }}{{ fail (printf "the chart sets %s itself: remove it from `variables`" $name) }}{{ end -}}
  {{- end -}}
{{- end -}}
metadata:
  {{- /* No version label: a pod restarts only when its own values change. */}}
  labels: {{- merge (dict) $selector ($pod.labels | default dict) | toYaml | nindent 4 }}
  {{- with $pod.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ quote .account }}
  automountServiceAccountToken: false
  {{- /* A Service named outbox-... would otherwise add OUTBOX_... variables. */}}
  enableServiceLinks: false
  {{- with .spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- range $key := list "securityContext" "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
  {{- with get $pod $key }}
  {{- dict $key . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with .image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with $pod.sidecars }}
  initContainers:
    {{- range . }}
    {{- $sidecar := dict "restartPolicy" "Always" "securityContext" (deepCopy $restricted) }}
    {{- include "outbox.merge" (list $sidecar .) }}
    - {{- toYaml $sidecar | nindent 6 }}
    {{- end }}
  {{- end }}
  containers:
    - name: outbox
      image: {{ include "outbox.image" . | quote }}
      imagePullPolicy: {{ .image.pullPolicy }}
      args:
        {{- range .args }}
        - {{ include "outbox.literal" . }}
        {{- end }}
      env:
        {{- range $name, $value := .env }}
        {{- if not (has (kindOf $value) (list "invalid" "string") | and (empty $value)) }}
        - name: {{ $name }}
          value: {{ include "outbox.literal" $value }}
        {{- end }}
        {{- end }}
        {{- range $name, $value := $pod.env }}
        - name: {{ quote $name }}
          {{- if kindIs "map" $value }}
          valueFrom: {{- toYaml $value | nindent 12 }}
          {{- else }}
          value: {{ kindIs "string" $value | ternary $value (toJson $value) | toJson }}
          {{- end }}
        {{- end }}
      {{- with .port }}
      ports:
        - { name: metrics, containerPort: {{ . }} }
      {{- /* /readyz queries the database for up to 2 s. */}}
      readinessProbe:
        httpGet: { path: /readyz, port: metrics }
        periodSeconds: 5
        timeoutSeconds: 3
      livenessProbe:
        httpGet: { path: /healthz, port: metrics }
        timeoutSeconds: 3
      {{- end }}
      resources: {{- toYaml $pod.resources | nindent 8 }}
      securityContext: {{- toYaml $restricted | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      {{- /* No subPath: such a mount never sees a rotated Secret. */}}
      volumeMounts:
        - { name: outbox-secrets, mountPath: /run/secrets/outbox, readOnly: true }
        {{- if $ca.configMap }}
        - { name: outbox-ca, mountPath: /etc/outbox/ca, readOnly: true }
        {{- end }}
        {{- with $pod.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .containers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    - name: outbox-secrets
      projected:
        defaultMode: 288 # 0440
        sources:
          {{- if .system }}
          - downwardAPI:
              items: [{ path: outbox.toml, fieldRef: { fieldPath: "metadata.annotations['ordered-outbox/system']" } }]
          {{- end }}
          {{- range $path, $file := .files }}
          - secret:
              name: {{ quote $file.secret }}
              items: [{ key: {{ quote $file.key }}, path: {{ quote $path }} }]
              {{- if $file.optional }}
              optional: true
              {{- end }}
          {{- end }}
    {{- if $ca.configMap }}
    - name: outbox-ca
      configMap:
        name: {{ quote $ca.configMap }}
        items: [{ key: {{ quote $ca.key }}, path: ca.pem }]
    {{- end }}
    {{- with $pod.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{- define "outbox.image" -}}
{{- required "image.repository is missing: build an image with `make image`, and push it" .image.repository -}}
{{- if .image.digest }}@{{ .image.digest }}{{ else }}:{{ .image.tag | default .root.Chart.AppVersion }}{{ end -}}
{{- end -}}

{{/* What the restricted Pod Security Standard requires of a container. */}}
{{- define "outbox.restricted" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end -}}

{{/* A value as the program must see it: no exponent in a number, and no $(NAME) expansion. */}}
{{- define "outbox.literal" -}}
{{- kindIs "string" . | ternary . (toJson .) | replace "$" "$$" | toJson -}}
{{- end -}}

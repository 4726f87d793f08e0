{{/* TEXT: this duration in seconds, or nothing if it is no duration. */}}
{{- define "outbox.secondsIfDuration" -}}
{{- $units := dict
  "ns|nsec|nanos" 1e-9 "us|µs|usec" 1e-6 "ms|msec|millis" 1e-3 "s|secs?|seconds?" 1 "m|mins?|minutes?" 60
  "h|hrs?|hours?" 3600 "d|days?" 86400 "w|wks?|weeks?" 604800 "months?" 2630016 "y|yrs?|years?" 31557600
-}}
{{- $text := regexReplaceAll `\s` . "" -}}
{{- if regexMatch (keys $units | join "|" | printf `^([0-9]+(\.[0-9]+)?(%s))+$`) $text -}}
  {{- $sum := 0.0 -}}
  {{- range $term := regexFindAll `[0-9.]+[^0-9.]+` $text -1 -}}
    {{- range $names, $seconds := $units -}}
      {{- if regexMatch (printf `[0-9](%s)$` $names) $term -}}
        {{- $sum = mulf (regexFind `[0-9.]+` $term) $seconds | addf $sum -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $sum -}}
{{- end -}}
{{- end -}}

{{/* (list KEY DURATION): its seconds, for `float64`. The units are those of the program. */}}
{{- define "outbox.seconds" -}}
{{- $sum := include "outbox.secondsIfDuration" (last .) -}}
{{- if not $sum -}}
  {{- fail (printf "%s is %q: write a duration such as 500ms, 60s, 15m, 12h or 7d" (first .) (last .)) -}}
{{- else if gt (float64 $sum) 3153600000.0 -}}
  {{- fail (printf "%s is %s: choose at most 100 years" (first .) (last .)) -}}
{{- end -}}
{{- $sum -}}
{{- end -}}

{{/*
TEXT: "true" if it has a placeholder that a later tool fills in, such as <path:secret#key>, ${NAME}, $(NAME),
{{ name }}, ((name)), #{name}#, __NAME__, @NAME@, %NAME% or ref+vault://. What it will become cannot be checked.
*/}}
{{- define "outbox.hasPlaceholder" -}}
{{- if regexMatch `<.+>|\$[{(A-Za-z_]|\{\{|\(\(|#\{|__[A-Z_]+__|@[A-Z_]+@|%[A-Z_]{3,}%|ref\+\w+://` . }}true{{ end -}}
{{- end -}}

{{/* (list KEY URL ROLE): rejects what cannot be a `webhook`, a `destination`, or the `source` queue of an inbox. */}}
{{- define "outbox.checkUrl" -}}
{{- $key := first . -}}
{{- $url := index . 1 -}}
{{- /* No message shows the URL, which may contain a token. */ -}}
{{- if include "outbox.hasPlaceholder" $url -}}
{{- else if eq (last .) "webhook" -}}
  {{- if regexMatch `^https?://:?[^/?:@][^/?]*@` $url -}}
    {{- fail (printf "%s contains credentials: put an Authorization header into webhook.headers instead" $key) -}}
  {{- else if regexMatch `^https?:///|[#\\]` $url -}}
    {{- fail (printf "%s has no host, or contains # or a backslash: correct or percent-encode it" $key) -}}
  {{- end -}}
{{- else if hasPrefix "inbox:" $url -}}
  {{- /* outbox.inboxAccess checks the name. */ -}}
{{- else if hasPrefix "kafka:" $url -}}
  {{- if eq (last .) "source" -}}
    {{- fail (printf "%s is only for SQS: list the topic in kafka.topics instead" $key) -}}
  {{- else if not (regexMatch `^kafka:[A-Za-z0-9._-]{1,249}$` $url) -}}
    {{- fail (printf "%s names no Kafka topic: write kafka:TOPIC with up to 249 ASCII letters, digits, ., _ and -, and list the brokers in kafka.brokers" $key) -}}
  {{- end -}}
{{- else if not (regexMatch `^(https?://[^/@?#]+/[^@?#]+/[^/@?#]+/*|arn:[^:]*:sns(:[^:]+){3})$` $url) -}}
  {{- fail (printf "%s is no queue URL or topic ARN: write https://HOST/ACCOUNT/NAME or arn:aws:sns:REGION:ACCOUNT:NAME" $key) -}}
{{- else if and (eq (last .) "destination") (not (regexMatch `\.fifo/*$` $url)) -}}
  {{- fail (printf "%s does not preserve order: use a FIFO queue or topic, whose name ends in .fifo" $key) -}}
{{- end -}}
{{- end -}}

{{/* (list PATH SCHEMA): rejects a schema that cannot follow `inbox:`. */}}
{{- define "outbox.checkInboxSchema" -}}
{{- if not (regexMatch `^[A-Za-z0-9_$-]{1,63}$` (last .)) -}}
  {{- fail (printf "%s.database.schema is %q, which a route cannot name: use up to 63 ASCII letters, digits, _, - and $" (first .) (last .)) -}}
{{- end -}}
{{- end -}}

{{/*
(list FILE ANNOTATIONS): rejects an outbox.toml that does not fit into these annotations of a pod, which include it.
The API server adds up the bytes of all keys and values.
*/}}
{{- define "outbox.checkFileSize" -}}
{{- $total := 0 -}}
{{- range $key, $value := last . }}{{ $total = add $total (len $key) (len (toString $value)) }}{{ end -}}
{{- $excess := sub $total 262144 -}}
{{- if gt $excess 0 -}}
  {{- $size := len (first .) -}}
  {{- fail (printf "system.file has %d bytes, but only %d fit, since a pod carries it in an annotation and Kubernetes limits all of those together to 256 KiB: shorten the file, such as by its comments, or `pod.annotations`" $size (sub $size $excess | max 0)) -}}
{{- end -}}
{{- end -}}

{{/* (list $ IMAGE PATH OWN): rejects an invalid reference. OWN are the keys of IMAGE that were set under PATH. */}}
{{- define "outbox.checkImage" -}}
{{- $image := index . 1 -}}
{{- $reference := include "outbox.image" (dict "root" (first .) "image" $image) -}}
{{- $tag := `\w[\w.-]{0,127}` -}}
{{- $part := `[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*` -}}
{{- $pattern := printf `^(([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:[0-9]+)?/)?%s(/%s)*(:%s)?(@\w+:[0-9a-f]{32,})?$` $part $part $tag -}}
{{- /* Kustomize and sed replace a plain name such as OUTBOX_IMAGE. */ -}}
{{- $isPlaceholder := or (include "outbox.hasPlaceholder" $reference) (regexMatch `(^|/)[A-Z][A-Z0-9_-]+(/|$)` (toString $image.repository)) -}}
{{- if and $image.repository (not $isPlaceholder) (not (regexMatch $pattern $reference)) -}}
  {{- $key := include "outbox.image" (dict "root" (first .) "image" (merge (dict "repository" "a") $image)) | regexMatch $pattern | ternary "repository" "tag" -}}
  {{- $path := hasKey (last .) $key | ternary (print (index . 2) ".") "" -}}
  {{- fail (printf "%simage.%s gives the invalid image %s: put REGISTRY/NAME in lower case into `repository`, and the rest into `tag` or `digest`" $path $key $reference) -}}
{{- end -}}
{{- end -}}

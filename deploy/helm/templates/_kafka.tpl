{{/* ENTRY: "true" if it sends to Kafka or reads from it. */}}
{{- define "outbox.usesKafka" -}}
{{- $uses := or .kafka.topics .kafka.debezium (hasPrefix "kafka:" (.queueUrl | default "")) -}}
{{- range .routes }}{{ $uses = or $uses (hasPrefix "kafka:" .) }}{{ end -}}
{{- if $uses }}true{{ end -}}
{{- end -}}

{{/* ENTRY: "true" if kafka.debezium adds routes. With one topic for all types, it only adds a header. */}}
{{- define "outbox.hasDebeziumRoutes" -}}
{{- if and (.kafka).debezium (not (hasPrefix "kafka:" (.queueUrl | default ""))) }}true{{ end -}}
{{- end -}}

{{/* (list KAFKA ENV FILES): adds the connection in KAFKA to the variables and files of a pod. */}}
{{- define "outbox.connectKafka" -}}
{{- $kafka := first . -}}
{{- $env := index . 1 -}}
{{- $_ := set $env "OUTBOX_KAFKA_BROKERS" (join "," $kafka.brokers) -}}
{{- if $kafka.tls }}{{ $_ := set $env "OUTBOX_KAFKA_TLS" true }}{{ end -}}
{{- $_ := set $env "OUTBOX_KAFKA_SASL" $kafka.sasl -}}
{{- if eq ($kafka.sasl | default "") "oauthbearer" -}}
  {{- $_ := set $env "OUTBOX_KAFKA_OAUTH_URL" $kafka.oauthUrl -}}
  {{- $_ := set $env "OUTBOX_KAFKA_OAUTH_SCOPE" $kafka.oauthScope -}}
{{- end -}}
{{- $client := $kafka.clientCertificate.secret -}}
{{- $files := dict
  "ca" $kafka.ca
  "cert" (dict "secret" $client "key" "tls.crt")
  "key" (dict "secret" $client "key" "tls.key")
  "properties" $kafka.clientProperties
-}}
{{- if include "outbox.kafkaNeedsPassword" $kafka -}}
  {{- $_ := set $env "OUTBOX_KAFKA_USERNAME" $kafka.username -}}
  {{- $_ := set $files "password" $kafka.password -}}
{{- end -}}
{{- range $file, $reference := $files -}}
  {{- if $reference.secret -}}
    {{- /* The dot avoids the names of entries, which the console uses for its files. */ -}}
    {{- $_ := set (last $) (print "kafka." $file) $reference -}}
    {{- $_ := set $env (printf "OUTBOX_KAFKA_%s_FILE" (upper $file)) (print "/run/secrets/outbox/kafka." $file) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "outbox.kafkaNeedsPassword" -}}
{{- if and .sasl (ne .sasl "aws-msk-iam") }}true{{ end -}}
{{- end -}}

{{/* KAFKA: its brokers in a form that can be compared. */}}
{{- define "outbox.kafkaCluster" -}}
{{- .brokers | default list | sortAlpha | join "," -}}
{{- end -}}

{{/* $: the console's connection as JSON. It is empty unless the console resends to a topic. */}}
{{- define "outbox.consoleKafka" -}}
{{- $kafka := dict -}}
{{- if and .Values.console.enabled .Values.console.resend -}}
{{- range include "outbox.entries" . | fromJson -}}
  {{- if and (eq .component "receiver") (hasPrefix "kafka:" (include "outbox.resendTarget" .)) -}}
    {{- $kafka = deepCopy $.Values.defaults.kafka -}}
    {{- include "outbox.merge" (list $kafka ($.Values.console.kafka | default dict)) -}}
    {{- $_ := set $kafka "brokers" ($kafka.brokers | default list) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $kafka -}}
{{- end -}}

{{/* (list PATH KAFKA OWN): rejects an unusable connection. OWN are the keys that were set under PATH. */}}
{{- define "outbox.checkKafka" -}}
{{- $path := print (first .) ".kafka" -}}
{{- $kafka := index . 1 -}}
{{- $own := last . | default dict -}}
{{- if not $kafka.brokers -}}
  {{- fail (printf "%s.brokers is missing: list HOST:PORT there, or in defaults.kafka.brokers" $path) -}}
{{- end -}}
{{- range $file := list "ca" "clientProperties" -}}
  {{- if and (index $own $file | default dict).key (not (index $kafka $file | default dict).secret) -}}
    {{- fail (printf "%s.%s.secret is missing: name the Secret that has the key" $path $file) -}}
  {{- end -}}
{{- end -}}
{{- if eq ($kafka.sasl | default "") "oauthbearer" -}}
  {{- if not $kafka.oauthUrl -}}
    {{- fail (printf "%s.oauthUrl is missing: set the token endpoint, since sasl is oauthbearer" $path) -}}
  {{- end -}}
{{- else if or $own.oauthUrl $own.oauthScope -}}
  {{- fail (printf "%s has an oauthUrl or oauthScope without effect: remove them, or set sasl to oauthbearer" $path) -}}
{{- end -}}
{{- $isIam := eq ($kafka.sasl | default "") "aws-msk-iam" -}}
{{- $impliesTls := or ($kafka.ca).secret ($kafka.clientCertificate).secret $isIam -}}
{{- if and $impliesTls (kindIs "bool" $own.tls) (not $own.tls) -}}
  {{- fail (printf "%s.tls is false, but ca, clientCertificate and aws-msk-iam turn TLS on: remove one or the other" $path) -}}
{{- end -}}
{{- if include "outbox.kafkaNeedsPassword" $kafka -}}
  {{- if not $kafka.username -}}
    {{- fail (printf "%s.username is missing: set it, since sasl is %s" $path $kafka.sasl) -}}
  {{- else if not ($kafka.password).secret -}}
    {{- fail (printf "%s.password.secret is missing: name the Secret with the password, since sasl is %s" $path $kafka.sasl) -}}
  {{- end -}}
{{- else -}}
  {{- /* An entry may opt out of the default login with its own `sasl`. */ -}}
  {{- $login := hasKey $own "sasl" | ternary $own $kafka -}}
  {{- if or $login.username ($login.password).secret -}}
    {{- fail (printf "%s has a username or password without effect: remove them, or set sasl to plain, scram-sha-256, scram-sha-512 or oauthbearer" $path) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

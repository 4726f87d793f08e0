{{/* $: outbox.toml as JSON. `tpl` hides `fromToml` from an older Helm, which would reject the whole chart. */}}
{{- define "outbox.systemFile" -}}
{{- $_ := required "system.file is missing: pass --set-file system.file=outbox.toml" .Values.system.file -}}
{{- $file := tpl "{{ fromToml .Values.system.file | toJson }}" . | fromJson -}}
{{- if not (kindIs "map" $file.service) -}}
  {{- fail (printf "system.file is invalid (%s): pass --set-file system.file=outbox.toml, and try that file with `outbox check`" ($file.Error | default "it has no service")) -}}
{{- else if regexMatch `postgres(ql)?://` (toJson $file) -}}
  {{- fail "system.file holds a database URL: put that into the service's Secret" -}}
{{- end -}}
{{- toJson $file -}}
{{- end -}}

{{/*
(list TEXT VARIABLES): TEXT with its ${NAME} and ${NAME:-default} replaced. A reference stays if its variable
has neither a value nor a default, or if only the pod knows the value.
*/}}
{{- define "outbox.expand" -}}
{{- $text := toString (first .) -}}
{{- $variables := last . -}}
{{- range $reference := regexFindAll `\$\{\w+(:-[^}]*)?\}` $text -1 -}}
  {{- $value := get $variables (regexFind `\w+` $reference) | default "" -}}
  {{- if kindIs "map" $value -}}
  {{- else if trim (toString $value) -}}
    {{- $text = replace $reference (trim (toString $value)) $text -}}
  {{- else if contains ":-" $reference -}}
    {{- $text = replace $reference (regexReplaceAll `^\$\{\w+:-|\}$` $reference "") $text -}}
  {{- end -}}
{{- end -}}
{{- $text -}}
{{- end -}}

{{/* (list VALUE...): a JSON array of the strings in these values. Each is a string, an array or missing. */}}
{{- define "outbox.strings" -}}
{{- $strings := list -}}
{{- range compact . -}}
  {{- $strings = concat $strings (kindIs "slice" . | ternary . (list .) | toStrings) -}}
{{- end -}}
{{- toJson $strings -}}
{{- end -}}

{{/*
SERVICE, a table of the file: its inboxes by schema, as JSON. The keys of [service.NAME.inbox] describe the
inbox in the schema `inbox`, and each table in it describes another.
*/}}
{{- define "outbox.inboxTables" -}}
{{- $inboxes := dict -}}
{{- $keys := dict -}}
{{- range $name, $value := .inbox -}}
  {{- $_ := set (kindIs "map" $value | ternary $inboxes $keys) $name $value -}}
{{- end -}}
{{- /* `route` is a key too, unless it can only be an inbox in a schema of that name, with its handler. */ -}}
{{- with $inboxes.route -}}
  {{- if or $keys (not (pick . "webhook" "route" "embedded-handler")) -}}
    {{- $_ := set $keys "route" . -}}
    {{- $_ := unset $inboxes "route" -}}
  {{- end -}}
{{- end -}}
{{- with $keys }}{{ $_ := set $inboxes "inbox" . }}{{ end -}}
{{- toJson $inboxes -}}
{{- end -}}

{{/* PART, the table of an outbox or inbox: its destinations as the file writes them, as a JSON array. */}}
{{- define "outbox.partDestinations" -}}
{{- $values := list (get . "destination") (get . "queue-url") -}}
{{- if kindIs "map" .route }}{{ $values = concat $values (values .route) }}{{ end -}}
{{- include "outbox.strings" $values -}}
{{- end -}}

{{/*
(list FILE OUTBOX COUNTS_KAFKA VARIABLES): the services that read a queue or topic of this outbox, as a JSON array.
*/}}
{{- define "outbox.brokerConsumers" -}}
{{- $outbox := index . 1 -}}
{{- $countsKafka := index . 2 -}}
{{- $variables := last . -}}
{{- $destinations := list -}}
{{- range include "outbox.partDestinations" $outbox | fromJsonArray -}}
  {{- $destinations = append $destinations (include "outbox.expand" (list . $variables) | trimSuffix "/") -}}
{{- end -}}
{{- range include "outbox.strings" (list (get $outbox "kafka-debezium")) | fromJsonArray -}}
  {{- range regexFindAll `[^,\s]+` (include "outbox.expand" (list . $variables)) -1 -}}
    {{- $destinations = append $destinations (print "kafka:outbox.event." .) -}}
  {{- end -}}
{{- end -}}
{{- $consumers := list -}}
{{- range $name, $table := (first .).service -}}
  {{- range $inbox := include "outbox.inboxTables" $table | fromJson -}}
    {{- $sources := list -}}
    {{- range include "outbox.strings" (list (get $inbox "queue-url") (get $inbox "subscribed-to")) | fromJsonArray -}}
      {{- range regexFindAll `[^,\s]+` (include "outbox.expand" (list . $variables)) -1 -}}
        {{- $sources = append $sources (trimSuffix "/" .) -}}
      {{- end -}}
    {{- end -}}
    {{- range include "outbox.strings" (list (get $inbox "kafka-topic")) | fromJsonArray -}}
      {{- range regexFindAll `[^,\s]+` (include "outbox.expand" (list . $variables)) -1 -}}
        {{- $sources = append $sources (print "kafka:" (trimPrefix "kafka:" .)) -}}
      {{- end -}}
    {{- end -}}
    {{- range $sources -}}
      {{- if and (has . $destinations) (or $countsKafka (not (hasPrefix "kafka:" .))) -}}
        {{- $consumers = append $consumers $name -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $consumers -}}
{{- end -}}

{{/*
$: the enabled services as a JSON object by name, in the form of outbox.entries. Each also has its `parts`
(the file's settings by schema), its `inboxSchemas`, its `webhooks` as in outbox.webhooks, `usesKafka`, and
`hasLogin`. Its `peers` are the other services whose databases it uses, each with the role that it needs there.
Its `optionalPeers` are those that only its default schedule reads. A pod starts without their URLs.
*/}}
{{- define "outbox.services" -}}
{{- $services := dict -}}
{{- if (.Values.system).services -}}
{{- $file := include "outbox.systemFile" . | fromJson -}}
{{- range $name, $own := .Values.system.services -}}
{{- if dig "enabled" true $own -}}
  {{- $path := print "system.services." $name -}}
  {{- $table := get $file.service $name | default dict -}}
  {{- if not $table -}}
    {{- fail (printf "%s is not in system.file: choose among %s" $path (keys $file.service | sortAlpha | join ", ")) -}}
  {{- end -}}
  {{- $service := merge (dict "image" $.Values.image) $.Values.defaults (pick $.Values.system "files" "variables") | deepCopy -}}
  {{- if ($own.image).tag }}{{ $_ := unset $service.image "digest" }}{{ end -}}
  {{- include "outbox.merge" (list $service $own) -}}
  {{- include "outbox.merge" (list $service.pod (dict "env" ($service.variables | default dict))) -}}

  {{- $parts := include "outbox.inboxTables" $table | fromJson -}}
  {{- $inboxSchemas := keys $parts | sortAlpha -}}
  {{- if hasKey $table "outbox" }}{{ $_ := set $parts ($table.outbox.schema | default "public") $table.outbox }}{{ end -}}
  {{- $webhooks := "" -}}
  {{- $peers := dict -}}
  {{- $optionalPeers := dict -}}
  {{- if and $table.outbox (pluck "reconcile-every" $file $table $table.outbox) -}}
    {{- range include "outbox.brokerConsumers" (list $file $table.outbox true $service.pod.env) | fromJsonArray -}}
      {{- $_ := set $peers . "reader" -}}
    {{- end -}}
  {{- else if $table.outbox -}}
    {{- $ignored := get $service.pod.env "OUTBOX_IGNORE_WARNING" | default (pluck "ignore-warning" $table.outbox $table $file | first) -}}
    {{- if not (include "outbox.expand" (list $ignored $service.pod.env) | lower | contains "reconciliation") -}}
      {{- range include "outbox.brokerConsumers" (list $file $table.outbox false $service.pod.env) | fromJsonArray -}}
        {{- $_ := set $optionalPeers . "reader" -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- range $schema, $part := $parts -}}
    {{- $_ := merge $part (pick $table "shutdown-grace" "publish-timeout") (pick $file "shutdown-grace" "publish-timeout") -}}
    {{- if contains "${" $schema -}}
      {{- fail (printf "the schema of %s is a variable, but the chart must know it: write it out in system.file" $path) -}}
    {{- end -}}
    {{- $destinations := pick $part "route" "destination" "queue-url" | toJson -}}
    {{- range regexFindAll `inbox:[\w$-]+@[\w-]+` $destinations -1 }}{{ $_ := set $peers (splitList "@" . | last) "receiver" }}{{ end -}}
    {{- /* A route can also name SERVICE or SERVICE.SCHEMA. */ -}}
    {{- range include "outbox.partDestinations" (pick $part "route" "destination") | fromJsonArray -}}
      {{- if regexMatch `^[a-z0-9_-]+(\.[^:/]+)?$` . }}{{ $_ := set $peers (splitList "." . | first) "receiver" }}{{ end -}}
    {{- end -}}
    {{- range regexFindAll `"webhook:[^"]+` $destinations -1 }}{{ $webhooks = print $webhooks (trimPrefix `"webhook:` .) " " }}{{ end -}}
    {{- with .webhook }}{{ $webhooks = print $webhooks . " " }}{{ end -}}
    {{- /* A destination that is a variable may be a topic, so it gets the brokers' egress rules if there are any. */ -}}
    {{- $mayUseKafka := and (contains "${" $destinations) ($.Values.networkPolicy.egress).kafka -}}
    {{- if or (pick $part "kafka-topic" "kafka-debezium") (contains `"kafka:` $destinations) $mayUseKafka -}}
      {{- $_ := set $service "usesKafka" true -}}
    {{- end -}}
  {{- end -}}

  {{- $deployment := include "outbox.name" (list $ "service" $name) -}}
  {{- $account := include "outbox.account" (list $ "dispatcher") -}}
  {{- if hasKey $own "serviceAccount" }}{{ $account = $own.serviceAccount.name | default $deployment }}{{ end -}}
  {{- $_ := set $services $name (merge $service (dict
    "path" $path "component" "dispatcher" "deployment" $deployment "account" $account
    "parts" $parts "inboxSchemas" $inboxSchemas "webhooks" $webhooks "peers" (omit $peers $name)
    "optionalPeers" (omit $optionalPeers $name) "hasLogin" (hasKey $table "login")
  )) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $services -}}
{{- end -}}

{{/*
SERVICE, from outbox.services: the most whole seconds that its program may take to stop. Too many cost nothing,
since a pod ends with its program.
*/}}
{{- define "outbox.serviceGrace" -}}
{{- $variables := .pod.env | default dict -}}
{{- $longest := 0 -}}
{{- range $schema, $part := .parts -}}
  {{- $duration := include "outbox.expand" (list (dig "shutdown-grace" "30s" $part) $variables) -}}
  {{- if contains "${" $duration -}}
    {{- fail (printf "the chart must know shutdown-grace of %s: give %s a plain value in `variables`" $.path $duration) -}}
  {{- end -}}
  {{- $grace := include "outbox.seconds" (list "shutdown-grace in system.file" $duration) -}}
  {{- /* An option's variable takes precedence over the file. */ -}}
  {{- $grace = include "outbox.secondsIfDuration" (get $variables "OUTBOX_SHUTDOWN_GRACE" | toString) | default $grace -}}
  {{- $longest = max $longest (ceil $grace) -}}

  {{- /* The program lengthens an inbox's default grace period to its timeout. */ -}}
  {{- if and (has $schema $.inboxSchemas) (eq (float64 $grace) 30.0) -}}
    {{- $timeout := get $variables "OUTBOX_PUBLISH_TIMEOUT" | default (dig "publish-timeout" "10s" $part) -}}
    {{- $seconds := include "outbox.expand" (list $timeout $variables) | include "outbox.secondsIfDuration" -}}
    {{- /* One that only the pod knows may be the maximum, which is half of the longest lease. */ -}}
    {{- $longest = max $longest (ceil ($seconds | default 1800)) -}}
  {{- end -}}
{{- end -}}
{{- $longest -}}
{{- end -}}

{{/* (list $ NAME): the `path` and the `database` of a service, as JSON for outbox.login. */}}
{{- define "outbox.serviceDatabase" -}}
{{- $values := (first .).Values -}}
{{- $name := last . -}}
{{- $path := print "system.services." $name -}}
{{- if not (hasKey $values.system.services $name) -}}
  {{- fail (printf "%s is missing, but a route, a reconciliation or the console needs its database: add it, with `enabled: false` if it runs elsewhere" $path) -}}
{{- end -}}
{{- $file := include "outbox.systemFile" (first .) | fromJson -}}
{{- $database := merge (deepCopy $values.defaults.database) (dict "receiver" (dict "key" "receiver")) -}}
{{- with dig "service" $name "database-auth" (get $file "database-auth") $file -}}
  {{- /* Only the program can replace a variable. */ -}}
  {{- $_ := set $database "auth" (contains "${" . | ternary "" .) -}}
{{- end -}}
{{- include "outbox.merge" (list $database (dig $name "database" dict $values.system.services)) -}}
{{- dict "path" $path "database" $database | toJson -}}
{{- end -}}

{{/* (list NAME LOGIN PROGRAM): adds a login to a service's database to the `env` and `files` of PROGRAM. */}}
{{- define "outbox.mountLogin" -}}
{{- $name := first . -}}
{{- $login := index . 1 -}}
{{- $prefix := replace "-" "_" $name | upper -}}
{{- $_ := set (last .).files (print $name ".database-url") $login -}}
{{- $_ := set (last .).env (print $prefix "_DATABASE_URL_FILE") (printf "/run/secrets/outbox/%s.database-url" $name) -}}
{{- $_ := set (last .).env (print $prefix "_DATABASE_AUTH") $login.auth -}}
{{- end -}}

{{/* (list $ NAME ROLE PROGRAM): gives PROGRAM the URL of this role, from the Secret of the service NAME. */}}
{{- define "outbox.connectService" -}}
{{- $name := index . 1 -}}
{{- $entry := include "outbox.serviceDatabase" (list (first .) $name) | fromJson -}}
{{- $login := include "outbox.login" (list $entry (index . 2)) | fromJson -}}
{{- include "outbox.mountLogin" (list $name $login (last .)) -}}
{{- end -}}

{{/*
(list $ NAME PEER PROGRAM): gives PROGRAM the URL with which the `login` of the service NAME reaches the database
of PEER. It is in NAME's own Secret, since the producers of one inbox must not share a login.
*/}}
{{- define "outbox.connectPeer" -}}
{{- $peer := index . 2 -}}
{{- $own := include "outbox.serviceDatabase" (list (first .) (index . 1)) | fromJson -}}
{{- $theirs := (include "outbox.serviceDatabase" (list (first .) $peer) | fromJson).database -}}
{{- $login := include "outbox.login" (list $own "dispatcher") | fromJson -}}
{{- $_ := set $login "key" (print $login.key "." $peer) -}}
{{- $_ := set $login "auth" ($theirs.dispatcher.auth | default $theirs.auth) -}}
{{- include "outbox.mountLogin" (list $peer $login (last .)) -}}
{{- end -}}

{{/*
(list $ NAME SERVICE PEER PROGRAM): gives PROGRAM the URL of PEER for a default schedule, if the values name a Secret
for it. The pod starts without that Secret or key. SERVICE is NAME in outbox.services, whose own variables take precedence.
*/}}
{{- define "outbox.connectOptionalPeer" -}}
{{- $root := first . -}}
{{- $service := index . 2 -}}
{{- $peer := index . 3 -}}
{{- $prefix := print (replace "-" "_" $peer | upper) "_DATABASE_" -}}
{{- $file := include "outbox.systemFile" $root | fromJson -}}
{{- $variable := dig "service" $peer "database-url-env" (print $prefix "URL") $file -}}
{{- $isGiven := or
  (hasKey $service.peers $peer) (dig "service" $peer "database-url-file" "" $file)
  (pick $service.pod.env $variable (print $prefix "URL") (print $prefix "URL_FILE") (print $prefix "AUTH"))
-}}
{{- if and (not $isGiven) (hasKey $root.Values.system.services $peer) -}}
  {{- $theirs := (include "outbox.serviceDatabase" (list $root $peer) | fromJson).database -}}
  {{- if $service.hasLogin -}}
    {{- include "outbox.connectPeer" (list $root (index . 1) $peer (last .)) -}}
  {{- else if or $theirs.reader.secret $theirs.secret -}}
    {{- include "outbox.connectService" (list $root $peer "reader" (last .)) -}}
  {{- end -}}
  {{- with get (last .).files (print $peer ".database-url") }}{{ $_ := set . "optional" true }}{{ end -}}
{{- end -}}
{{- end -}}

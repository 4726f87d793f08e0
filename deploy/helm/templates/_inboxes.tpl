{{/*
Inboxes as destinations. In the values, `inbox:NAME` names an entry of `inboxes` or
`externalInboxes`. The program takes `inbox:SCHEMA`, or `inbox:SCHEMA@NAME` with a further URL.
The values may use that last form too. In both, `+` joins several inboxes.
*/}}

{{/* DESTINATION: the names of its inboxes, as a JSON list. */}}
{{- define "outbox.inboxNames" -}}
{{- $names := list -}}
{{- if hasPrefix "inbox:" . -}}
  {{- range splitList "+" . }}{{ $names = append $names (regexReplaceAll `^inbox:([\w$-]+@)?` . "") }}{{ end -}}
{{- end -}}
{{- uniq $names | toJson -}}
{{- end -}}

{{/* (list PATH INBOXES DESTINATION): as the program takes it. INBOXES has that for each inbox, by name. */}}
{{- define "outbox.destination" -}}
{{- $members := list -}}
{{- if hasPrefix "inbox:" (last .) -}}
{{- range splitList "+" (last .) -}}
  {{- $name := include "outbox.inboxNames" . | fromJsonArray | first | default . -}}
  {{- $member := get (index $ 1) $name | default "" -}}
  {{- if not (has . (list (print "inbox:" $name) (print (splitList "@" $member | first) "@" $name))) -}}
    {{- fail (printf "%s sends to %q, which lacks `inbox:` or has another schema than that entry: write inbox:%s" (first $) . $name) -}}
  {{- end -}}
  {{- $members = append $members $member -}}
{{- end -}}
{{- end -}}
{{- uniq $members | join "+" | default (last .) -}}
{{- end -}}

{{/* ENTRY: the aggregate types by the name of their inbox, as JSON. An empty list means all types. */}}
{{- define "outbox.inboxRoutes" -}}
{{- $types := dict -}}
{{- range include "outbox.inboxNames" (.queueUrl | default "") | fromJsonArray -}}
  {{- $_ := set $types . list -}}
{{- end -}}
{{- range $type, $url := .routes -}}
  {{- range $name := include "outbox.inboxNames" $url | fromJsonArray -}}
    {{- $_ := set $types $name (append (get $types $name | default list) $type) -}}
  {{- end -}}
{{- end -}}
{{- toJson $types -}}
{{- end -}}

{{/* (list ENTRIES INBOX): the aggregate types by the name of each outbox that routes to it, as JSON. */}}
{{- define "outbox.senders" -}}
{{- $senders := dict -}}
{{- range $name, $entry := first . -}}
  {{- $types := include "outbox.inboxRoutes" $entry | fromJson -}}
  {{- if hasKey $types (last $) }}{{ $_ := set $senders $name (get $types (last $)) }}{{ end -}}
{{- end -}}
{{- toJson $senders -}}
{{- end -}}

{{/*
(list $ ENTRIES OUTBOX INBOX): how the entry OUTBOX reaches the inbox of that name, as JSON: the
program's `destination`, and a `login` unless it uses its own.
*/}}
{{- define "outbox.inboxAccess" -}}
{{- $values := (first .).Values -}}
{{- $outbox := index . 2 -}}
{{- $name := last . -}}
{{- $inbox := dict -}}
{{- $hasOwnLogin := false -}}
{{- if hasKey $values.inboxes $name -}}
  {{- $inbox = get (index . 1) $name -}}
  {{- /* Only the same URL proves the same database: the keys of a Secret can lead to several. */ -}}
  {{- $ours := include "outbox.login" (list $outbox "dispatcher") -}}
  {{- $theirs := include "outbox.login" (list $inbox "dispatcher") -}}
  {{- $hasOwnLogin = and (eq $ours $theirs) (not ((get $values.inboxes $name).database).receiver) -}}
{{- else if hasKey ($values.externalInboxes | default dict) $name -}}
  {{- $inbox = dict "path" (print "externalInboxes." $name) "database" (deepCopy $values.defaults.database) -}}
  {{- $_ := unset $inbox.database.receiver "secret" -}}
  {{- include "outbox.merge" (list $inbox (get $values.externalInboxes $name)) -}}
{{- else -}}
  {{- fail (printf "%s sends to an unknown inbox, %q: after `inbox:`, write the name of an entry in `inboxes` or `externalInboxes`" $outbox.path $name) -}}
{{- end -}}
{{- if not $inbox -}}
  {{- /* `helm lint` continues after `fail`. */ -}}
  {{- toJson dict -}}
{{- else if $hasOwnLogin -}}
  {{- dict "destination" (print "inbox:" $inbox.database.schema) | toJson -}}
{{- else -}}
  {{- if eq $name "outbox" -}}
    {{- fail (printf "%s would share OUTBOX_DATABASE_AUTH with %s: rename the inbox" $inbox.path $outbox.path) -}}
  {{- end -}}
  {{- $login := include "outbox.login" (list $inbox "receiver") | fromJson -}}
  {{- dict "destination" (printf "inbox:%s@%s" $inbox.database.schema $name) "login" $login | toJson -}}
{{- end -}}
{{- end -}}

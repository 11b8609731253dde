{{ include "highwater.hook" (dict "root" . "name" "before-change" "step" "before" "events" "pre-upgrade") }}
---
{{ include "highwater.hook" (dict "root" . "name" "before-rollback" "step" "before" "events" "pre-rollback") }}
---
{{- $events := "post-upgrade,post-rollback" }}
{{- if .Values.auth.enabled }}{{ $events = printf "post-install,%s" $events }}{{ end }}
{{ include "highwater.hook" (dict "root" . "name" "after-change" "step" "after" "events" $events) }}

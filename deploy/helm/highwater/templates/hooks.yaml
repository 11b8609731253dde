{{ include "highwater.hook" (dict "root" . "step" "before" "events" "pre-upgrade,pre-rollback") }}
---
{{- $events := "post-upgrade,post-rollback" }}
{{- if .Values.auth.enabled }}{{ $events = printf "post-install,%s" $events }}{{ end }}
{{ include "highwater.hook" (dict "root" . "step" "after" "events" $events) }}

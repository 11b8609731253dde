{{- include "highwater.check" . -}}
{{- /*
Each pod carries the settings of its own revision. Only the pods of chart 0.5 read this ConfigMap, at every reboot. So it
keeps its content until the guard has replaced them all.
*/ -}}
{{- $notes := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-guard" (include "highwater.name" .)) -}}
{{- $mayBeRead := not (dig "data" "proven-templates" "" $notes) -}}
{{- range $set := include "highwater.sets" . | fromYamlArray }}
{{- $kept := and $mayBeRead (lookup "v1" "ConfigMap" $.Release.Namespace $set.name).data }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $set.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
{{- if $kept }}
data: {{ toJson $kept }}
{{- else }}
data:
  shared.toml: |
    {{- include "highwater.sharedSettings" (dict "root" $ "set" $set) | nindent 4 }}
  prepare.sh: |
    {{- $.Files.Get "files/prepare.sh" | trim | nindent 4 }}
{{- end }}
{{- end }}

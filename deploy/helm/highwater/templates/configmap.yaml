{{- include "highwater.check" . -}}
{{- range $set := include "highwater.sets" . | fromYamlArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $set.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
data:
  shared.toml: |
    {{- include "highwater.sharedSettings" (dict "root" $ "set" $set) | nindent 4 }}
  prepare.sh: |
    {{- $.Files.Get "files/prepare.sh" | trim | nindent 4 }}
{{- end }}

{{- include "highwater.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
data:
  shared.toml: |
    {{- include "highwater.sharedSettings" . | nindent 4 }}
  prepare.sh: |
    {{- .Files.Get "files/prepare.sh" | trim | nindent 4 }}

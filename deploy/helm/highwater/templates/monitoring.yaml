{{- $monitor := .Values.monitoring.serviceMonitor -}}
{{- if $monitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "highwater.labels" . | nindent 4 }}
    {{- include "highwater.entries" $monitor.labels | trim | nindent 4 }}
spec:
  # This Service also lists the pods that are not ready. Its name becomes the job, by which the rules tell clusters apart.
  selector:
    matchLabels: {{- include "highwater.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: admin
      interval: {{ $monitor.interval }}
      {{- if .Values.admin.tokenSecretName }}
      scheme: https
      authorization:
        credentials: {name: {{ quote .Values.admin.tokenSecretName }}, key: viewer}
      tlsConfig:
        serverName: {{ include "highwater.serviceHost" . }}
        ca:
          secret: {name: {{ quote .Values.tls.secretName }}, key: {{ quote .Values.tls.keys.ca }}}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "highwater.labels" . | nindent 4 }}
    {{- include "highwater.entries" .Values.monitoring.rules.labels | trim | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}

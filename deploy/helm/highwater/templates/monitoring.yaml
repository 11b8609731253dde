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
{{- $rules := .Files.Get "files/alerts.yml" | fromYaml }}
{{- $ownJob := $monitor.enabled | ternary (printf "%s-nodes" (include "highwater.name" .)) "" }}
{{- with .Values.monitoring.rules.job | default $ownJob }}
{{- /* Each selector gets the release's namespace and job, in place of any guess at the job's name. */}}
{{- $scope := printf "namespace=%q,job=%q" $.Release.Namespace . }}
{{- range $rules.groups }}
{{- range .rules }}
{{- $expr := regexReplaceAll `\bjob=~?"[^"]*",? *` .expr "" }}
{{- $expr = regexReplaceAll `\b(up|highwater_\w+)\b(?:\{([^}]*)\})?` $expr (printf "${1}{%s,${2}}" $scope) }}
{{- $_ := set . "expr" (replace ",}" "}" $expr) }}
{{- end }}
{{- end }}
{{- end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}

{{/* The prefix of all names. It leaves room for the longest suffix within Kubernetes' 63 characters. */}}
{{- define "highwater.name" -}}
{{- $default := contains "highwater" .Release.Name | ternary .Release.Name (printf "%s-highwater" .Release.Name) -}}
{{- .Values.fullnameOverride | default $default | trunc 47 | trimSuffix "-" -}}
{{- end -}}

{{/* Pod N has the DNS name NAME-N under this domain. */}}
{{- define "highwater.podDomain" -}}
{{ include "highwater.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The names of the Service for clients, with commas between them. The last one is fully qualified. */}}
{{- define "highwater.serviceHosts" -}}
{{- $name := include "highwater.name" . -}}
{{- $inNamespace := printf "%s.%s" $name .Release.Namespace -}}
{{ $name }},{{ $inNamespace }},{{ $inNamespace }}.svc,{{ $inNamespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "highwater.serviceHost" -}}
{{ include "highwater.serviceHosts" . | splitList "," | last }}
{{- end -}}

{{- define "highwater.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* Selects the nodes, the guard and the hooks of the release. */}}
{{- define "highwater.releaseLabels" -}}
app.kubernetes.io/name: highwater
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the brokers. */}}
{{- define "highwater.nodeLabels" -}}
{{ include "highwater.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* Selects the pods of one StatefulSet. Takes `root` and `set`. */}}
{{- define "highwater.setLabels" -}}
{{ include "highwater.releaseLabels" .root }}
app.kubernetes.io/component: {{ .set.isBroker | ternary "node" "controller" }}
{{- end -}}

{{/* Selects the brokers and the dedicated controllers. */}}
{{- define "highwater.memberLabels" -}}
{{- if (.Values.controllers).dedicated -}}
{{ include "highwater.releaseLabels" . }}
highwater/member: "true"
{{- else -}}
{{ include "highwater.nodeLabels" . }}
{{- end -}}
{{- end -}}

{{- define "highwater.labels" -}}
{{ include "highwater.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

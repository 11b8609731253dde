{{- $name := include "highwater.name" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- /* The kind of role for each resource that files/prepare.sh reads. */}}
{{- $kinds := dict }}
{{- if ne .Values.external.type "None" }}{{ $_ := set $kinds "services" "Role" }}{{ end }}
{{- if or .Values.racks.enabled (and (eq .Values.external.type "NodePort") (not .Values.external.host)) }}
{{- $_ := set $kinds "nodes" "ClusterRole" }}
{{- end }}
{{- range $resource, $kind := $kinds }}
{{- $role := eq $kind "Role" | ternary $name (printf "%s:%s" $.Release.Namespace $name) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ quote $role }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $.Release.Namespace }}
  {{- end }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [{{ $resource }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ quote $role }}
  {{- if eq $kind "Role" }}
  namespace: {{ quote $.Release.Namespace }}
  {{- end }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}

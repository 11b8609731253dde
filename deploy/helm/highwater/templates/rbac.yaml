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
{{- /* files/prepare.sh reads Services and nodes, and each pod's sidecar needs the others. */}}
{{- $rules := dict "Role" list "ClusterRole" list }}
{{- $reads := dict "apiGroups" (list "") "verbs" (list "get") }}
{{- if ne .Values.external.type "None" }}
{{- $_ := set $rules "Role" (list (merge (dict "resources" (list "services")) $reads)) }}
{{- end }}
{{- if or .Values.racks.enabled (and (eq .Values.external.type "NodePort") (not .Values.external.host)) }}
{{- $_ := set $rules "ClusterRole" (list (merge (dict "resources" (list "nodes")) $reads)) }}
{{- end }}
{{- if .Values.disruptionBudget.enabled }}
{{- $names := include "highwater.podNames" . | fromJsonArray }}
{{- $pods := dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "get" "patch") "resourceNames" $names }}
{{- $budget := dict "apiGroups" (list "policy") "resources" (list "poddisruptionbudgets") "resourceNames" (list $name) }}
{{- $_ := set $rules "Role" (concat $rules.Role (list $pods (merge $budget $reads))) }}
{{- end }}
{{- range $kind, $ownRules := $rules }}
{{- if $ownRules }}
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
rules: {{- toYaml $ownRules | nindent 2 }}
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
{{- end }}

{{- /*
Each pod is in one of two budgets. It is held until the guard gives it the label of the shared one. Kubernetes expects
all replicas of a StatefulSet in each budget, so a new pod counts as unavailable in the shared one.
*/ -}}
{{- if .Values.disruptionBudget.enabled }}
{{- range $isShared := list false true }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "highwater.name" $ }}{{ $isShared | ternary "" "-held" }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    # The pods' sidecars read this.
    highwater/allow-downtime: {{ ($.Values.updates).allowDowntime | default false | quote }}
spec:
  maxUnavailable: {{ $isShared | ternary 1 0 }}
  # An unready pod may still vote, or have the last in-sync replica.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels: {{- include "highwater.memberLabels" $ | nindent 6 }}
    matchExpressions:
      - {key: highwater/budget, operator: {{ $isShared | ternary "In" "NotIn" }}, values: [shared]}
{{- end }}
{{- end }}

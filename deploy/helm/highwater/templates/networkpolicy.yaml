{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "highwater.memberLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "highwater.releaseLabels" . | nindent 14 }}
    - ports:
        - {port: 9092}
        - {port: 9096}
        {{- range include "highwater.listeners" . | fromYamlArray }}
        {{- if .isFurther }}
        - {port: {{ int .port }}}
        {{- end }}
        {{- end }}
        {{- if (.Values.schemaRegistry).enabled }}
        - {port: 8081}
        {{- end }}
    - ports: [{port: 9094}]
      {{- with .Values.networkPolicy.adminFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}

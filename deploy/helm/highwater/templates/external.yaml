{{- $external := .Values.external -}}
{{- if ne $external.type "None" -}}
{{- /* -1 stands for the bootstrap Service. */ -}}
{{- range $id := untilStep -1 (int .Values.replicas) 1 }}
{{- $isPod := ge $id 0 }}
{{- $owner := include "highwater.name" $ }}
{{- if $isPod }}{{ $owner = printf "%s-%d" $owner $id }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $owner }}-external
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with $isPod | ternary $external.annotations $external.bootstrapAnnotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{id}" (toString $id) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- if $isPod }}
  publishNotReadyAddresses: true
  {{- /* Local keeps the client's address for ACLs and quotas, but a fixed name may lead to any Kubernetes node. */}}
  externalTrafficPolicy: {{ and (eq $external.type "NodePort") (ne $external.host "") | ternary "Cluster" "Local" }}
  {{- end }}
  selector:
    {{- include "highwater.nodeLabels" $ | nindent 4 }}
    {{- if $isPod }}
    statefulset.kubernetes.io/pod-name: {{ $owner }}
    {{- end }}
  ports:
    {{- range include "highwater.listeners" $ | fromYamlArray }}
    {{- if .isExternal }}
    - name: {{ .isFurther | ternary .name "kafka" | quote }}
      port: {{ int .port }}
      targetPort: {{ quote .portName }}
      {{- with .firstNodePort }}
      nodePort: {{ add . 1 $id }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}

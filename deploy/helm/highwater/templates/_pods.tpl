{{/* The fields of a pod's spec that nodes, the guard and hooks share. */}}
{{- define "highwater.podSpec" -}}
automountServiceAccountToken: false
# A Service named kafka would put KAFKA_PORT into the environment, where a node looks for Kafka's settings.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{/* The spec of the guard and of hooks. They have no data, so they leave a lost machine at once, and not after 5 minutes. */}}
{{- define "highwater.helperSpec" -}}
{{ include "highwater.podSpec" . }}
# With a grace period, a deleted pod would stay until its kubelet returns, and its Job would never end.
terminationGracePeriodSeconds: 0
tolerations:
  - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
  - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
  {{- with .Values.tolerations }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "highwater.container" -}}
image: {{ include "highwater.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* The volume with the credentials for the API server. */}}
{{- define "highwater.tokenVolume" -}}
- name: service-account
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
      - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
{{- end -}}

{{/* The pod's `annotations` or `labels` from the values, as further lines of a map. */}}
{{- define "highwater.entries" -}}
{{- range $key, $value := . }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end -}}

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
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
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

{{/* A Job that runs files/hook.sh. Takes `root`, the end of its `name`, the `step` of that script, and Helm's `events`. */}}
{{- define "highwater.hook" -}}
{{- $step := .step -}}
{{- $name := .name -}}
{{- $events := .events -}}
{{- with .root -}}
{{- $users := eq $step "after" | ternary .Values.auth.users list -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "highwater.name" . }}-{{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "highwater.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: hook
        {{- include "highwater.entries" .Values.podLabels | trim | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "highwater.podSpec" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: hook
          {{- include "highwater.container" . | nindent 10 }}
          # The script stands here, because Helm updates no ConfigMap before the first hook.
          command:
            - bash
            - -c
            - |
              {{- .Files.Get "files/hook.sh" | trim | nindent 14 }}
            - hook
            - {{ $step }}
          env:
            - {name: POD_PREFIX, value: {{ include "highwater.name" . | quote }}}
            - {name: POD_DOMAIN, value: {{ include "highwater.podDomain" . | quote }}}
            - {name: REPLICAS, value: {{ .Values.replicas | quote }}}
            - {name: VOTERS, value: {{ include "highwater.voters" . | quote }}}
            - {name: FIRST_VOTER, value: {{ (include "highwater.sets" . | fromYamlArray | last).first | quote }}}
            {{- /* A rollback takes no values, and must be able to undo an update that has broken a pod. */}}
            {{- if and (eq $events "pre-upgrade") (not (.Values.updates).force) }}
            {{- $isStrict := and (not (.Values.updates).allowDowntime) (include "highwater.replacesPods" .) }}
            - {name: CHECK, value: {{ empty $isStrict | ternary "allow-downtime" "strict" }}}
            {{- end }}
            - {name: ACLS, value: {{ join "\n" .Values.auth.acls | replace "$" "$$" | quote }}}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: 500m, memory: 256Mi}
          volumeMounts:
            - {name: run, mountPath: /run/highwater}
            {{- if .Values.admin.tokenSecretName }}
            - {name: credentials, mountPath: /etc/highwater, readOnly: true}
            {{- end }}
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- if .Values.admin.tokenSecretName }}
        - name: credentials
          projected:
            defaultMode: 0440
            sources:
              # Before the change, cert-manager may not have been asked for the certificate yet.
              - secret:
                  name: {{ quote .Values.tls.secretName }}
                  optional: {{ eq $step "before" }}
                  items: [{key: {{ quote .Values.tls.keys.ca }}, path: ca.crt}]
              - secret:
                  name: {{ quote .Values.admin.tokenSecretName }}
                  optional: {{ eq $step "before" }}
                  items: [{key: admin, path: token}]
              {{- range $users }}
              - secret:
                  name: {{ quote .secretName }}
                  items: [{key: {{ .key | default "password" | quote }}, path: "users/{{ .name }}"}]
              {{- end }}
        {{- end }}
{{- end -}}
{{- end -}}

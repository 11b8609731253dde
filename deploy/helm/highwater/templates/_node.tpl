{{/* The pod template of a StatefulSet. Takes `root`, and the `set` from highwater.sets. */}}
{{- define "highwater.nodePod" -}}
{{- $set := .set -}}
{{- $settings := include "highwater.sharedSettings" . -}}
{{- $labels := include "highwater.setLabels" . -}}
{{- with .root -}}
{{- $root := . -}}
{{- $name := include "highwater.name" . -}}
{{- $scheme := empty .Values.admin.tokenSecretName | ternary "HTTP" "HTTPS" -}}
{{- $isExternal := and $set.isBroker (ne .Values.external.type "None") -}}
{{- $hasSchemas := and $set.isBroker (.Values.schemaRegistry).enabled -}}
{{- $extraDisks := rest $set.disks -}}
metadata:
  labels:
    {{- $labels | nindent 4 }}
    {{- if (.Values.controllers).dedicated }}
    highwater/member: "true"
    {{- end }}
    {{- include "highwater.entries" .Values.podLabels | trim | nindent 4 }}
  annotations:
    kubectl.kubernetes.io/default-container: highwater
    checksum/config: {{ print $settings (.Files.Get "files/prepare.sh") | sha256sum | quote }}
    {{- include "highwater.entries" .Values.podAnnotations | trim | nindent 4 }}
spec:
  {{- include "highwater.podSpec" . | nindent 2 }}
  serviceAccountName: {{ $name }}
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  affinity:
    {{- with .Values.nodeAffinity }}
    nodeAffinity: {{- toYaml . | nindent 6 }}
    {{- end }}
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- $labels | nindent 16 }}
      {{- end }}
  {{- if .Values.racks.enabled }}
  topologySpreadConstraints:
    - topologyKey: {{ quote .Values.racks.nodeLabel }}
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      labelSelector:
        matchLabels: {{- $labels | nindent 10 }}
  {{- end }}
  initContainers:
    - name: prepare
      {{- include "highwater.container" . | nindent 6 }}
      command: [bash, /etc/highwater/chart/prepare.sh]
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: POD_DOMAIN, value: {{ include "highwater.podDomain" . | quote }}}
        {{- if .Values.racks.enabled }}
        - {name: RACK_LABEL, value: {{ quote .Values.racks.nodeLabel }}}
        {{- end }}
        {{- if $hasSchemas }}
        - {name: SCHEMA_PROTOCOL, value: {{ include "highwater.kafkaProtocol" . | quote }}}
        {{- if .Values.tls.secretName }}
        - {name: SCHEMA_CLIENT_AUTH, value: {{ quote .Values.tls.clientAuth }}}
        {{- end }}
        {{- end }}
        {{- if $isExternal }}
        - {name: EXTERNAL_SERVICE, value: "$(POD_NAME)-external"}
        {{- with .Values.external.host }}
        - {name: EXTERNAL_HOST, value: {{ quote . }}}
        {{- end }}
        {{- end }}
      resources: {{- toYaml $set.resources | nindent 8 }}
      volumeMounts:
        - {name: chart, mountPath: /etc/highwater/chart, readOnly: true}
        - {name: run, mountPath: /run/highwater}
        {{- range $extraDisks }}
        - {name: {{ quote .name }}, mountPath: /var/lib/highwater-disks/{{ .name }}}
        {{- end }}
        {{- if .Values.admin.tokenSecretName }}
        - {name: tokens, mountPath: /etc/highwater/tokens, readOnly: true}
        {{- end }}
        {{- if include "highwater.asksApiServer" . }}
        - {name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
    {{- with .Values.initContainers }}
    {{- include "highwater.extraContainers" (dict "root" $root "containers" .) | nindent 4 }}
    {{- end }}
  containers:
    - name: highwater
      {{- include "highwater.container" . | nindent 6 }}
      # The node is process 1. On SIGTERM it hands its leaderships over before it closes its ports.
      command:
        - bash
        - -c
        - |
          # Release 0.5 would refuse the variable.
          case $(highwater --version) in *" 0.5."*) unset HIGHWATER_EXISTING_CLUSTER ;; esac
          exec highwater serve --config /run/highwater/highwater.toml
      env:
        - name: HIGHWATER_EXISTING_CLUSTER
          {{- with .Values.existingCluster }}
          value: {{ quote . }}
          {{- else }}
          # Kubernetes reads the guard's note at each start of the container.
          valueFrom: {configMapKeyRef: {name: {{ $name }}-guard, key: existing-cluster, optional: true}}
          {{- end }}
        # The root of a volume belongs to root, so the node could not close it to other users.
        - {name: HIGHWATER_DATA_DIR, value: /var/lib/highwater/data}
        # For commands in `kubectl exec`.
        - {name: HIGHWATER_CLIENT_CONFIG, value: /run/highwater/client.toml}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: kafka, containerPort: 9092}
        - {name: cluster, containerPort: 9093}
        - {name: admin, containerPort: 9094}
        - {name: replica, containerPort: 9095}
        {{- if $hasSchemas }}
        - {name: schemas, containerPort: 8081}
        {{- end }}
        {{- if $isExternal }}
        - {name: external, containerPort: 9096}
        {{- end }}
      # /healthz passes while the node recovers its logs, waits for a quorum or catches up.
      startupProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 300
      livenessProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 12
      readinessProbe:
        httpGet: {path: /readyz/bootstrap, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 3
      resources: {{- toYaml $set.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/highwater}
        {{- range $extraDisks }}
        - {name: {{ quote .name }}, mountPath: /var/lib/highwater-disks/{{ .name }}}
        {{- end }}
        - {name: run, mountPath: /run/highwater, readOnly: true}
        {{- if .Values.tls.secretName }}
        - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
        {{- end }}
        {{- if .Values.external.tlsSecretName }}
        - {name: external-tls, mountPath: /etc/highwater/external-tls, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.sidecars }}
    {{- include "highwater.extraContainers" (dict "root" $root "containers" .) | nindent 4 }}
    {{- end }}
  volumes:
    - name: chart
      configMap: {name: {{ $set.name }}}
    - name: run
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    {{- with .Values.tls.secretName }}
    - name: tls
      secret:
        secretName: {{ quote . }}
        defaultMode: 0440
        items:
          - {key: {{ quote $root.Values.tls.keys.certificate }}, path: tls.crt}
          - {key: {{ quote $root.Values.tls.keys.key }}, path: tls.key}
          - {key: {{ quote $root.Values.tls.keys.ca }}, path: ca.crt}
    {{- end }}
    {{- with .Values.external.tlsSecretName }}
    - name: external-tls
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
    {{- with .Values.admin.tokenSecretName }}
    - name: tokens
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
    {{- if include "highwater.asksApiServer" . }}
    # Only the init container mounts the token.
    {{- include "highwater.tokenVolume" . | nindent 4 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}
{{- end -}}

{{/* The user's `containers`. One without a securityContext gets that of the node. */}}
{{- define "highwater.extraContainers" -}}
{{- $all := list -}}
{{- range .containers -}}
{{- $all = append $all (set (deepCopy .) "securityContext" (.securityContext | default $.root.Values.securityContext)) -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/* Changes whenever the guard has new work, so that its Deployment rolls out with the nodes. */}}
{{- define "highwater.releaseChecksum" -}}
{{- $parts := list -}}
{{- range include "highwater.sets" . | fromYamlArray -}}
{{- $parts = concat $parts (list .replicas (include "highwater.nodePod" (dict "root" $ "set" .))) -}}
{{- end -}}
{{- toJson $parts | sha256sum -}}
{{- end -}}

{{/* Not empty if this upgrade replaces pods, or if Helm cannot look at the running release. */}}
{{- define "highwater.replacesPods" -}}
{{- range include "highwater.sets" . | fromYamlArray -}}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace .name | dig "metadata" "annotations" "checksum/pods" "" -}}
{{- if ne $running (include "highwater.nodePod" (dict "root" $ "set" .) | sha256sum) }}true{{ end -}}
{{- end -}}
{{- end -}}

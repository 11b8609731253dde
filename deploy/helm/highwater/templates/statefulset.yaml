{{- $name := include "highwater.name" . -}}
{{- $scheme := empty .Values.admin.tokenSecretName | ternary "HTTP" "HTTPS" -}}
{{- $isExternal := ne .Values.external.type "None" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No pod is ready before a majority of the voters runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "highwater.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "highwater.nodeLabels" . | nindent 8 }}
        {{- include "highwater.entries" .Values.podLabels | trim | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: highwater
        checksum/config: {{ print (include "highwater.sharedSettings" .) (.Files.Get "files/prepare.sh") | sha256sum | quote }}
        {{- include "highwater.entries" .Values.podAnnotations | trim | nindent 8 }}
    spec:
      {{- include "highwater.podSpec" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "highwater.nodeLabels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "highwater.nodeLabels" . | nindent 20 }}
          {{- end }}
      {{- if .Values.racks.enabled }}
      topologySpreadConstraints:
        - topologyKey: {{ quote .Values.racks.nodeLabel }}
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "highwater.nodeLabels" . | nindent 14 }}
      {{- end }}
      initContainers:
        - name: prepare
          {{- include "highwater.container" . | nindent 10 }}
          command: [bash, /etc/highwater/chart/prepare.sh]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_DOMAIN, value: {{ include "highwater.podDomain" . | quote }}}
            {{- if .Values.racks.enabled }}
            - {name: RACK_LABEL, value: {{ quote .Values.racks.nodeLabel }}}
            {{- end }}
            {{- if $isExternal }}
            - {name: EXTERNAL_SERVICE, value: "$(POD_NAME)-external"}
            {{- with .Values.external.host }}
            - {name: EXTERNAL_HOST, value: {{ quote . }}}
            {{- end }}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: chart, mountPath: /etc/highwater/chart, readOnly: true}
            - {name: run, mountPath: /run/highwater}
            {{- if .Values.admin.tokenSecretName }}
            - {name: tokens, mountPath: /etc/highwater/tokens, readOnly: true}
            {{- end }}
            {{- if include "highwater.asksApiServer" . }}
            - {name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- end }}
      containers:
        - name: highwater
          {{- include "highwater.container" . | nindent 10 }}
          # The node is process 1. On SIGTERM it hands its leaderships over before it closes its ports.
          command: [highwater, serve, --config, /run/highwater/highwater.toml]
          env:
            # The root of a volume belongs to root, so the node could not close it to other users.
            - {name: HIGHWATER_DATA_DIR, value: /var/lib/highwater/data}
            # For commands in `kubectl exec`.
            - {name: HIGHWATER_CLIENT_CONFIG, value: /run/highwater/client.toml}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: cluster, containerPort: 9093}
            - {name: admin, containerPort: 9094}
            - {name: replica, containerPort: 9095}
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
            httpGet: {path: /readyz/in-sync, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/highwater}
            - {name: run, mountPath: /run/highwater, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
            {{- end }}
            {{- if .Values.external.tlsSecretName }}
            - {name: external-tls, mountPath: /etc/highwater/external-tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: chart
          configMap: {name: {{ $name }}}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items:
              - {key: {{ quote $.Values.tls.keys.certificate }}, path: tls.crt}
              - {key: {{ quote $.Values.tls.keys.key }}, path: tls.key}
              - {key: {{ quote $.Values.tls.keys.ca }}, path: ca.crt}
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
        - name: service-account
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}

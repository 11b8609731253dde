{{- $name := printf "%s-guard" (include "highwater.name" .) -}}
{{- $sets := list -}}
{{- range include "highwater.sets" . | fromYamlArray }}{{ $sets = append $sets .name }}{{ end -}}
{{- $pods := include "highwater.podNames" . -}}
{{- $checker := include "highwater.checker" (dict "root" . "phase" "guard") | fromJson -}}
# The guard notes here that the cluster has formed, and which pod templates have worked. The chart renders no data, so
# no upgrade and no sync resets the notes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, patch], resourceNames: [{{ quote $name }}]}
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: {{ toJson $sets }}}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [patch, delete], resourceNames: {{ $pods }}}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ $pods }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  replicas: 1
  # Recreate would wait for an old guard on a lost machine. Two guards do no harm: each acts only on its own revision.
  strategy:
    type: RollingUpdate
    {{- if semverCompare ">=4.0.0-0" .Capabilities.HelmVersion.Version }}
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
    {{- else }}
    # Helm 3's --wait would not wait for a pod that may be unavailable.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- end }}
  # The guard is ready once all nodes are updated, which may take hours. This number turns the deadline off.
  progressDeadlineSeconds: 2147483647
  revisionHistoryLimit: 1
  selector:
    matchLabels:
      {{- include "highwater.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: guard
  template:
    metadata:
      labels:
        {{- include "highwater.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: guard
        {{- include "highwater.entries" .Values.podLabels | trim | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "highwater.helperSpec" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "highwater.memberLabels" . | nindent 20 }}
      # No pod is replaced while this check fails.
      initContainers: {{- list $checker.container | toYaml | nindent 8 }}
      containers:
        - name: guard
          {{- include "highwater.container" . | nindent 10 }}
          {{- $command := list "highwater" "kubernetes" "guard" "$(POD_IP)" "9097" (include "highwater.releaseChecksum" .) }}
          command: {{ concat $command $sets | toJson }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            # A variable, because the guard of release 0.5 would refuse another argument.
            - {name: GUARD_CONFIG_MAP, value: {{ quote $name }}}
          readinessProbe:
            tcpSocket: {port: 9097}
            periodSeconds: 2
            failureThreshold: 1
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {cpu: 500m, memory: 512Mi}
          volumeMounts:
            - {name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        {{- include "highwater.tokenVolume" . | nindent 8 }}
        {{- toYaml $checker.volumes | nindent 8 }}

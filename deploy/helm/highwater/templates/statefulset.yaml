{{- range $set := include "highwater.sets" . | fromYamlArray }}
{{- $both := dict "root" $ "set" $set }}
{{- $pod := include "highwater.nodePod" $both }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    checksum/pods: {{ sha256sum $pod | quote }}
    highwater/between-nodes: {{ include "highwater.betweenNodes" $ | quote }}
    # The guard reads these.
    checksum/release: {{ include "highwater.releaseChecksum" $ | quote }}
    highwater/allow-downtime: {{ ($.Values.updates).allowDowntime | default false | quote }}
    highwater/force: {{ ($.Values.updates).force | default false | quote }}
spec:
  replicas: {{ $set.replicas }}
  {{- with $set.first }}
  ordinals: {start: {{ . }}}
  {{- end }}
  serviceName: {{ include "highwater.name" $ }}-nodes
  # No pod is ready before a majority of the voters runs.
  podManagementPolicy: Parallel
  # The guard replaces the pods. Kubernetes' own rolling update would not wait for a failed pod with a lower number.
  updateStrategy:
    type: OnDelete
  minReadySeconds: {{ $.Values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "highwater.setLabels" $both | nindent 6 }}
  template:
    {{- include "highwater.nodePod" (dict "root" $ "set" $set "checksum" (include "highwater.templateChecksum" $both)) | nindent 4 }}
  volumeClaimTemplates:
    {{- range $set.disks }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ quote .name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
    {{- end }}
{{- end }}

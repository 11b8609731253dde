{{- $name := include "highwater.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  selector: {{- include "highwater.nodeLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- range include "highwater.listeners" . | fromYamlArray }}
    {{- if and .isFurther (not .isExternal) }}
    - {name: {{ quote .name }}, port: {{ int .port }}, targetPort: {{ quote .portName }}}
    {{- end }}
    {{- end }}
    - {name: admin, port: 9094, targetPort: admin}
    {{- if (.Values.schemaRegistry).enabled }}
    - {name: schemas, port: 8081, targetPort: schemas}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "highwater.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and a node that catches up may already lead.
  publishNotReadyAddresses: true
  selector: {{- include "highwater.memberLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: cluster, port: 9093, targetPort: cluster}
    - {name: admin, port: 9094, targetPort: admin}
    - {name: replica, port: 9095, targetPort: replica}

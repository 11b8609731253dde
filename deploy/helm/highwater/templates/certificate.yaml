{{- if .Values.tls.certManager.issuerRef -}}
{{- $names := include "highwater.serviceHosts" . | splitList "," -}}
{{- $names = append $names (printf "*.%s" (include "highwater.podDomain" .)) -}}
{{- if and .Values.external.host (not .Values.external.tlsSecretName) -}}
{{- range $id := until (int .Values.replicas) -}}
{{- $names = append $names (replace "{id}" (toString $id) $.Values.external.host) -}}
{{- end -}}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "highwater.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  secretName: {{ quote .Values.tls.secretName }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  commonName: {{ include "highwater.name" . }}
  dnsNames: {{- concat $names .Values.tls.certManager.extraDnsNames | uniq | toYaml | nindent 4 }}
  # Nodes also dial each other with this certificate.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
{{- end }}

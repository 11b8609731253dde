{{/* The protocol of the listeners that name none. */}}
{{- define "highwater.defaultProtocol" -}}
{{- if .Values.auth.enabled }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end -}}
{{- end -}}

{{/* The brokers' listeners for Kafka clients, as a list. The first is `internal`. `portName` is the container's. */}}
{{- define "highwater.listeners" -}}
{{- $given := .Values.listeners | default dict -}}
{{- $all := list (dict "name" "internal" "port" 9092 "portName" "kafka") -}}
{{- if ne .Values.external.type "None" -}}
{{- $all = append $all (dict "name" "external" "port" 9096 "external" true "firstNodePort" .Values.external.firstNodePort) -}}
{{- end -}}
{{- range $name, $listener := omit $given "internal" "external" -}}
{{- /* `--set listeners.NAME=null` leaves an empty entry. */ -}}
{{- if $listener }}{{ $all = append $all (dict "name" $name "isFurther" true) }}{{ end -}}
{{- end -}}
{{- range $all }}
{{- $own := get $given .name | default dict }}
{{- $protocol := $own.protocol | default (include "highwater.defaultProtocol" $) }}
- name: {{ quote .name }}
  isFurther: {{ .isFurther | default false }}
  port: {{ .port | default $own.port | int }}
  portName: {{ .portName | default .name | quote }}
  isExternal: {{ .external | default $own.external | default false }}
  firstNodePort: {{ .firstNodePort | default $own.firstNodePort | default 0 | int }}
  protocol: {{ $protocol }}
  clientAuth: {{ hasSuffix "SSL" $protocol | ternary ($own.clientAuth | default $.Values.tls.clientAuth) "" | quote }}
{{- end }}
{{- end -}}

{{/* The protocol of port 9092, which the schema registry shares. */}}
{{- define "highwater.kafkaProtocol" -}}
{{ (include "highwater.listeners" . | fromYamlArray | first).protocol }}
{{- end -}}

{{- define "highwater.checkListeners" -}}
{{- $v := .Values -}}
{{- $ports := list 8081 9092 9093 9094 9095 9096 -}}
{{- if and ($v.listeners).external (eq $v.external.type "None") -}}
{{- fail "listeners.external has no effect: set external.type to NodePort or LoadBalancer" -}}
{{- end -}}
{{- range include "highwater.listeners" . | fromYamlArray -}}
{{- $key := printf "listeners.%s" .name -}}
{{- $hasTls := hasSuffix "SSL" .protocol -}}
{{- $hasLogin := hasPrefix "SASL" .protocol -}}
{{- if .isFurther -}}
{{- if has .name (list "kafka" "cluster" "admin" "replica" "schemas") -}}
{{- fail (printf "the pods have a port named %s already: give the listener another name" .name) -}}
{{- else if has (int .port) $ports -}}
{{- fail (printf "the pods use port %d already: choose another %s.port" (int .port) $key) -}}
{{- end -}}
{{- $ports = append $ports (int .port) -}}
{{- end -}}
{{- if and $hasTls (not $v.tls.secretName) -}}
{{- fail (printf "%s needs TLS: set tls.secretName" $key) -}}
{{- else if and (not $hasTls) (get ($v.listeners | default dict) .name | default dict).clientAuth -}}
{{- fail (printf "%s.clientAuth would protect nothing: the listener has no TLS" $key) -}}
{{- else if and $hasLogin (not $v.admin.tokenSecretName) -}}
{{- fail (printf "the logins of %s need admin.tokenSecretName, because anybody could change passwords through an open admin port" $key) -}}
{{- else if and .firstNodePort (not .isExternal) -}}
{{- fail (printf "%s.firstNodePort has no effect: set %s.external" $key $key) -}}
{{- end -}}
{{- if .isExternal -}}
{{- if eq $v.external.type "None" -}}
{{- fail (printf "%s.external has no effect: set external.type to NodePort or LoadBalancer" $key) -}}
{{- else if not (or $hasLogin (eq .clientAuth "required") $v.external.allowAnonymous) -}}
{{- fail (printf "external.type would open the listener %s to everybody: set auth.enabled or tls.clientAuth=required, or confirm it with external.allowAnonymous=true" .name) -}}
{{- else if and $hasTls (not $v.external.host) (not $v.external.allowAssignedHost) -}}
{{- fail "outside clients could not verify the brokers, because the certificate cannot know the addresses that Kubernetes assigns: set external.host, or confirm it with external.allowAssignedHost=true" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

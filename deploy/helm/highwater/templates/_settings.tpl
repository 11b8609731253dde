{{/* The number of voters: the largest odd number within both `voters` and `replicas`. */}}
{{- define "highwater.voters" -}}
{{- $most := min .Values.voters .Values.replicas -}}
{{- sub $most (mod (add1 $most) 2) -}}
{{- end -}}

{{/* Not empty if a pod asks the API server for its zone or its outside address. */}}
{{- define "highwater.asksApiServer" -}}
{{- if or .Values.racks.enabled (ne .Values.external.type "None") }}true{{ end -}}
{{- end -}}

{{- define "highwater.kafkaProtocol" -}}
{{- if .Values.auth.enabled }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end -}}
{{- end -}}

{{/*
The settings that all nodes share. files/prepare.sh adds those of one pod. A change restarts the pods, so nothing here
may depend on `replicas`, except through the number of voters.
*/}}
{{- define "highwater.sharedSettings" -}}
{{- $controllers := list -}}
{{- range $id := until (include "highwater.voters" . | int) -}}
{{- $address := printf "%d@%s-%d.%s:9093" $id (include "highwater.name" $) $id (include "highwater.podDomain" $) -}}
{{- $controllers = append $controllers $address -}}
{{- end -}}
controllers = {{ toJson $controllers }}
{{- $listeners := eq .Values.external.type "None" | ternary (list "internal") (list "internal" "external") }}
{{- range $listeners }}
listeners.{{ . }}.protocol = {{ include "highwater.kafkaProtocol" $ | quote }}
{{- if $.Values.tls.secretName }}
listeners.{{ . }}.client_auth = {{ quote $.Values.tls.clientAuth }}
{{- end }}
{{- end }}
{{- if .Values.external.tlsSecretName }}
listeners.external.certificate = "/etc/highwater/external-tls/tls.crt"
listeners.external.key = "/etc/highwater/external-tls/tls.key"
{{- end }}
{{- if .Values.tls.secretName }}
tls.certificate = "/etc/highwater/tls/tls.crt"
tls.key = "/etc/highwater/tls/tls.key"
tls.ca = "/etc/highwater/tls/ca.crt"
tls.between_nodes = {{ quote .Values.tls.betweenNodes }}
tls.node_names = ["*.{{ include "highwater.podDomain" . }}"]
{{- end }}
{{- $hosts := concat (include "highwater.serviceHosts" . | splitList ",") .Values.admin.consoleHosts }}
{{- $configs := dict "highwater.console.hosts" (join "," $hosts) }}
{{- if .Values.admin.tokenSecretName }}
admin_listener.protocol = "SSL"
{{- $_ := set $configs "highwater.admin.tokens.file" "/run/highwater/admin-tokens" }}
{{- end }}
{{- if .Values.auth.enabled }}
{{- $_ := set $configs "authorizer.class.name" "standard" }}
{{- $superUsers := list }}
{{- range .Values.auth.users }}
{{- if .superUser }}{{ $superUsers = append $superUsers (printf "User:%s" .name) }}{{ end }}
{{- end }}
{{- with get .Values.config "super.users" }}{{ $superUsers = append $superUsers . }}{{ end }}
{{- if $superUsers }}{{ $_ := set $configs "super.users" (join ";" $superUsers) }}{{ end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- if not (hasKey $configs $key) }}{{ $_ := set $configs $key $value }}{{ end }}
{{- end }}
{{- range $key, $value := $configs }}
kafka.{{ toJson $key }} = {{ toJson $value }}
{{- end }}
{{- end -}}

{{/* Refuses values that the schema allows one by one, but that do not fit together. */}}
{{- define "highwater.check" -}}
{{- $v := .Values -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" (include "highwater.name" .)) -}}
{{- fail "the name of a Service begins with a letter and has no dots: choose another release name, or set fullnameOverride" -}}
{{- end -}}
{{- $needTls := dict "admin.tokenSecretName" $v.admin.tokenSecretName "external.tlsSecretName" $v.external.tlsSecretName -}}
{{- $_ := set $needTls "tls.certManager.issuerRef" $v.tls.certManager.issuerRef -}}
{{- $_ := set $needTls "tls.clientAuth" (ne $v.tls.clientAuth "none") -}}
{{- range $name, $isSet := $needTls -}}
{{- if and $isSet (not $v.tls.secretName) }}{{ fail (printf "%s needs TLS: set tls.secretName" $name) }}{{ end -}}
{{- end -}}
{{- if and $v.auth.enabled (not $v.admin.tokenSecretName) -}}
{{- fail "auth.enabled needs admin.tokenSecretName, because anybody could change passwords through an open admin port" -}}
{{- end -}}
{{- if and (or $v.auth.users $v.auth.acls) (not $v.auth.enabled) -}}
{{- fail "auth.users and auth.acls would protect nothing: set auth.enabled" -}}
{{- end -}}
{{- if eq $v.external.type "None" -}}
{{- if or $v.external.host $v.external.tlsSecretName $v.external.firstNodePort -}}
{{- fail "the values under external have no effect: set external.type to NodePort or LoadBalancer" -}}
{{- end -}}
{{- else if not (or $v.auth.enabled (eq $v.tls.clientAuth "required") $v.external.allowAnonymous) -}}
{{- fail "external.type would open the cluster to everybody: set auth.enabled or tls.clientAuth=required, or confirm it with external.allowAnonymous=true" -}}
{{- end -}}
{{- if and (eq $v.external.type "LoadBalancer") $v.external.host (not (contains "{id}" $v.external.host)) -}}
{{- fail "each broker has a load balancer of its own: put {id} into external.host, as in kafka-{id}.example.com" -}}
{{- end -}}
{{- if and (ne $v.external.type "LoadBalancer") $v.external.loadBalancerSourceRanges -}}
{{- fail "external.loadBalancerSourceRanges would protect nothing: it needs external.type=LoadBalancer" -}}
{{- end -}}
{{- if hasKey $v.config "highwater.console.hosts" -}}
{{- fail "the chart sets highwater.console.hosts: list your names in admin.consoleHosts" -}}
{{- end -}}
{{- if and $v.admin.tokenSecretName (hasKey $v.config "highwater.admin.tokens.file") -}}
{{- fail "admin.tokenSecretName sets highwater.admin.tokens.file: remove it from config" -}}
{{- end -}}
{{- if and $v.auth.enabled (hasKey $v.config "authorizer.class.name") -}}
{{- fail "auth.enabled sets authorizer.class.name: remove it from config" -}}
{{- end -}}
{{- end -}}

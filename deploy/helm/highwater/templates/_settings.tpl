{{/*
The StatefulSets as a list. The voters are the first pods of the last one.

`helm upgrade --reuse-values` takes its defaults from the installed chart. So all templates must work without the
values that chart 0.4.0 lacks; parentheses, as in `(.Values.controllers).dedicated`, allow that.
*/}}
{{- define "highwater.sets" -}}
{{- $disks := .Values.persistence -}}
- name: {{ include "highwater.name" . | quote }}
  isBroker: true
  first: 0
  replicas: {{ .Values.replicas }}
  resources: {{ toJson .Values.resources }}
  disks:
    - {name: data, size: {{ $disks.size }}, storageClass: {{ quote $disks.storageClass }}}
    {{- range $disks.extraDisks }}
    - {name: {{ quote .name }}, size: {{ .size }}, storageClass: {{ .storageClass | default $disks.storageClass | quote }}}
    {{- end }}
{{- if (.Values.controllers).dedicated }}
{{- $disk := .Values.controllers.persistence | default dict }}
- name: {{ include "highwater.name" . }}-controller
  isBroker: false
  first: 1000
  replicas: {{ .Values.voters }}
  resources: {{ toJson .Values.controllers.resources }}
  disks:
    - {name: data, size: {{ $disk.size }}, storageClass: {{ $disk.storageClass | default $disks.storageClass | quote }}}
{{- end }}
{{- end -}}

{{/* The number of voters: the largest odd number within both `voters` and the pods that may vote. */}}
{{- define "highwater.voters" -}}
{{- $most := min .Values.voters (include "highwater.sets" . | fromYamlArray | last).replicas -}}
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
The settings that the nodes of a StatefulSet share. Takes `root` and `set`. files/prepare.sh adds those of one pod. A
change restarts the pods, so nothing here may depend on `replicas`, except through the number of voters.
*/}}
{{- define "highwater.sharedSettings" -}}
{{- $set := .set -}}
{{- $root := .root -}}
{{- with $root -}}
{{- $voting := include "highwater.sets" . | fromYamlArray | last -}}
{{- $controllers := list -}}
{{- range until (include "highwater.voters" . | int) -}}
{{- $id := add $voting.first . -}}
{{- $address := printf "%d@%s-%d.%s:9093" $id $voting.name $id (include "highwater.podDomain" $root) -}}
{{- $controllers = append $controllers $address -}}
{{- end -}}
controllers = {{ toJson $controllers }}
{{- if not $voting.isBroker }}
roles = [{{ $set.isBroker | ternary "broker" "controller" | quote }}]
{{- end }}
{{- with rest $set.disks }}
log_dirs = ["/var/lib/highwater/data"{{ range . }}, "/var/lib/highwater-disks/{{ .name }}/data"{{ end }}]
{{- end }}
{{- $isExternal := and $set.isBroker (ne .Values.external.type "None") }}
{{- range $isExternal | ternary (list "internal" "external") (list "internal") }}
listeners.{{ . }}.protocol = {{ include "highwater.kafkaProtocol" $root | quote }}
{{- if $root.Values.tls.secretName }}
listeners.{{ . }}.client_auth = {{ quote $root.Values.tls.clientAuth }}
{{- end }}
{{- end }}
{{- if and $isExternal .Values.external.tlsSecretName }}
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
{{- with (.Values.ingress).host }}{{ $hosts = append $hosts . }}{{ end }}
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
{{- end -}}

{{/* Refuses values that the schema allows one by one, but that do not fit together. */}}
{{- define "highwater.check" -}}
{{- $v := .Values -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" (include "highwater.name" .)) -}}
{{- fail "the name of a Service begins with a letter and has no dots: choose another release name, or set fullnameOverride" -}}
{{- end -}}
{{- $isDedicated := not (empty ($v.controllers).dedicated) -}}
{{- if and $isDedicated (gt (len (include "highwater.name" .)) 41) -}}
{{- fail "with controllers.dedicated, the prefix of names has at most 41 characters: set fullnameOverride" -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "highwater.name" .) -}}
{{- if ne $isDedicated (hasKey .spec.template.metadata.labels "highwater/member") -}}
{{- fail "controllers.dedicated cannot change after the installation: install a second release, and mirror the topics" -}}
{{- end -}}
{{- $running := list -}}
{{- range rest .spec.volumeClaimTemplates }}{{ $running = append $running .metadata.name }}{{ end -}}
{{- $wanted := list -}}
{{- range $v.persistence.extraDisks }}{{ $wanted = append $wanted .name }}{{ end -}}
{{- if ne (join "," $running) (join "," $wanted) -}}
{{- fail "Kubernetes allows no change of persistence.extraDisks after the installation: enlarge the volumes, or add brokers" -}}
{{- end -}}
{{- end -}}
{{- $volumes := list "data" "chart" "run" "tls" "external-tls" "tokens" "service-account" -}}
{{- range $v.extraVolumes }}{{ $volumes = append $volumes .name }}{{ end -}}
{{- range $v.persistence.extraDisks -}}
{{- if has .name $volumes }}{{ fail (printf "the pods have a volume %s already: give the disk another name" .name) }}{{ end -}}
{{- $volumes = append $volumes .name -}}
{{- end -}}
{{- $containers := list "highwater" "prepare" -}}
{{- range concat ($v.sidecars | default list) ($v.initContainers | default list) -}}
{{- if has .name $containers }}{{ fail (printf "the pods have a container %s already: choose another name" .name) }}{{ end -}}
{{- $containers = append $containers .name -}}
{{- end -}}
{{- with $v.ingress -}}
{{- if and (not .host) (or .className .annotations .tlsSecretName) -}}
{{- fail "the values under ingress have no effect: set ingress.host" -}}
{{- else if and .host (not $v.admin.tokenSecretName) (not .allowAnonymous) -}}
{{- fail "ingress.host would open the console to everybody: set admin.tokenSecretName, or confirm it with ingress.allowAnonymous=true" -}}
{{- end -}}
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

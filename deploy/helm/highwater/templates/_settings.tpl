{{/*
The StatefulSets as a list. The voters are the first pods of the last one.

`helm upgrade --reuse-values` takes its defaults from the installed chart. So all templates must work without the
values that an earlier chart lacks; parentheses, as in `(.Values.controllers).dedicated`, allow that.
*/}}
{{- define "highwater.sets" -}}
{{- $disks := .Values.persistence -}}
- name: {{ include "highwater.name" . | quote }}
  isBroker: true
  first: 0
  replicas: {{ .Values.replicas }}
  resources: {{ include "highwater.resources" (dict "root" . "given" .Values.resources) }}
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
  resources: {{ include "highwater.resources" (dict "root" . "given" .Values.controllers.resources) }}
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

{{- define "highwater.betweenNodes" -}}
{{ empty .Values.tls.secretName | ternary "off" .Values.tls.betweenNodes }}
{{- end -}}

{{/* The names of all nodes' pods, as JSON. */}}
{{- define "highwater.podNames" -}}
{{- $pods := list -}}
{{- range $set := include "highwater.sets" . | fromYamlArray -}}
{{- range until (int $set.replicas) }}{{ $pods = append $pods (printf "%s-%d" $set.name (add $set.first .)) }}{{ end -}}
{{- end -}}
{{- toJson $pods -}}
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
{{- range include "highwater.listeners" . | fromYamlArray }}
{{- if and (not .isFurther) (or $set.isBroker (not .isExternal)) }}
listeners.{{ .name }}.protocol = {{ quote .protocol }}
{{- if .clientAuth }}
listeners.{{ .name }}.client_auth = {{ quote .clientAuth }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $isExternal .Values.external.tlsSecretName (index (include "highwater.listeners" . | fromYamlArray) 1).clientAuth }}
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
{{- with (.Values.signOn).consoleUrl }}{{ $hosts = append $hosts (urlParse .).hostname | uniq }}{{ end }}
{{- $configs := dict "highwater.console.hosts" (join "," $hosts) }}
{{- if .Values.admin.tokenSecretName }}
admin_listener.protocol = "SSL"
{{- $_ := set $configs "highwater.admin.tokens.file" "/run/highwater/admin-tokens" }}
{{- end }}
{{- if .Values.admin.logins }}{{ $_ := set $configs "highwater.admin.logins" true }}{{ end }}
{{- /* A listener with OAUTHBEARER needs the issuer at its start. */}}
{{- if include "highwater.offersBearer" . }}
{{- range $key, $value := include "highwater.signOnConfigs" . | fromYaml }}
{{- if hasPrefix "sasl." $key }}{{ $_ := set $configs $key $value }}{{ end }}
{{- end }}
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

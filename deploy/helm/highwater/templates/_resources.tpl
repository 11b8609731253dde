{{/* A quantity of Kubernetes, such as 1Gi or 500m, in thousandths. */}}
{{- define "highwater.thousandths" -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) -}}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- if not (hasKey $factors $unit) }}{{ fail (printf "%v is no quantity: write it like 512Mi, 2Gi or 500m" .) }}{{ end -}}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit) 1000 | int64 -}}
{{- end -}}

{{- define "highwater.bytes" -}}
{{ div (include "highwater.thousandths" .) 1000 }}
{{- end -}}

{{/*
The largest rise of a node's requests in this upgrade, as JSON. A machine that lacks room for the rise lacks room for the
new pod too, even after the old one has gone.
*/}}
{{- define "highwater.requestRise" -}}
{{- $rise := dict -}}
{{- range $set := include "highwater.sets" . | fromYamlArray -}}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name -}}
{{- $old := (first .spec.template.spec.containers).resources -}}
{{- range $key := list "cpu" "memory" -}}
{{- $amounts := list -}}
{{- range list $set.resources $old -}}
{{- $amounts = append $amounts (dig "requests" $key (dig "limits" $key 0 .) . | default 0 | include "highwater.thousandths") -}}
{{- end -}}
{{- $more := sub (first $amounts) (last $amounts) -}}
{{- if gt $more (get $rise $key | int64) }}{{ $_ := set $rise $key $more }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- /* A container needs some memory and time to start at all. */ -}}
{{- range $key, $least := dict "cpu" 50 "memory" 33554432000 -}}
{{- with get $rise $key }}{{ $_ := set $rise $key (max . $least | printf "%dm") }}{{ end -}}
{{- end -}}
{{- toJson $rise -}}
{{- end -}}

{{/* The `resources` of a node as JSON, with a memory limit. Takes `root`, and the `given` ones. */}}
{{- define "highwater.resources" -}}
{{- $resources := deepCopy (.given | default dict) -}}
{{- $request := ($resources.requests).memory -}}
{{- with ($resources.limits).memory -}}
{{- if lt (include "highwater.bytes" . | int64) 67108864 -}}
{{- fail (printf "no node runs within a memory limit of %v: give it 256Mi or more" .) -}}
{{- end -}}
{{- else -}}
{{- if and $request (dig "limitMemory" true .root.Values.AsMap) -}}
{{- $limit := lt (include "highwater.bytes" $request | int64) 268435456 | ternary "256Mi" $request -}}
{{- $_ := set $resources "limits" (set ($resources.limits | default dict) "memory" $limit) -}}
{{- end -}}
{{- end -}}
{{- toJson $resources -}}
{{- end -}}

{{/* A quantity of Kubernetes, such as 1Gi or 500M, as a number of bytes. */}}
{{- define "highwater.bytes" -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) -}}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- if not (hasKey $factors $unit) }}{{ fail (printf "%v is no amount of memory: write it like 512Mi or 2Gi" .) }}{{ end -}}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit) | int64 -}}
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

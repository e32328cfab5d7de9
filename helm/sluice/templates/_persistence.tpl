{{/*
Fails if only volumes could keep the customers or long quotas, and the values do not say whether the pods get volumes.
The chart cannot decide that. The cluster may have no storage class, and a value that follows from the limits would
replace the Deployment by a StatefulSet, or the reverse, whenever a limit is added or removed. That stops all pods at once.
*/}}
{{- define "sluice.checkPersistence" -}}
{{- $config := .Values.config -}}
{{- $hasRedis := eq (include "sluice.defaultSharing" .) "redis" -}}
{{- if and (kindIs "invalid" .Values.persistence.enabled) (not $hasRedis) (not (hasKey $config "data")) -}}
{{- $lasting := list -}}
{{- if $config.customers -}}{{- $lasting = append $lasting "the customers" -}}{{- end -}}
{{- range $name, $limit := $config.limits -}}
{{- if and (not (has $limit.sharing (list "mesh" "gossip"))) (include "sluice.isLongLimit" $limit) -}}
{{- $lasting = append $lasting (printf "the quotas of the limit %s" $name) -}}
{{- else if and $limit.plans (not $config.customers) -}}
{{- $lasting = append $lasting "the customers" -}}
{{- end -}}
{{- end -}}
{{- with $lasting -}}
{{- fail (printf "persistence.enabled: is required, because without Redis, a restart of all pods loses %s. Set it to true to give each pod a volume, or to false to accept that. A running release without volumes stays as it is with false; true replaces all its pods at the same time." (uniq . | join " and ")) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Not empty if a limit, or one of its plans or overrides, has a window of a day or more. Only Sluice can resolve ${NAME}. */}}
{{- define "sluice.isLongLimit" -}}
{{- $secondsPerUnit := dict "s" 1 "m" 60 "h" 3600 "d" 86400 "w" 604800 "mo" 2678400 -}}
{{- range concat (list .) (.plans | default dict | values) (.overrides | default list) -}}
{{- $rates := . -}}
{{- if kindIs "map" . -}}{{- $rates = .rate -}}{{- end -}}
{{- range ternary $rates (list $rates) (kindIs "slice" $rates) -}}
{{- $window := toString . | splitList "/" | last -}}
{{- $unit := trimAll "0123456789" $window -}}
{{- $length := trimSuffix $unit $window | default "1" | atoi -}}
{{- if ge (mul $length (get $secondsPerUnit $unit | default 0)) 86400 -}}true{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

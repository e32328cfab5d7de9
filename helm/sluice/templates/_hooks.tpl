{{/*
Labels of a pod that runs to its end: dict "root" $ "component" "check". The sidecar of a service mesh would keep it from
finishing. The chart's own labels win, or a service could select the pod.
*/}}
{{- define "sluice.hookLabels" -}}
{{- toYaml (merge (include "sluice.labels" . | fromYaml) .root.Values.hooks.labels (dict "sidecar.istio.io/inject" "false")) -}}
{{- end }}

{{/* Annotations of such a pod, except for those that make it a hook. */}}
{{- define "sluice.hookAnnotations" -}}
{{- range $name, $_ := .Values.hooks.annotations -}}
{{- if hasPrefix "helm.sh/hook" $name -}}{{- fail (printf "hooks.annotations.%s: the chart sets it; remove it" $name) -}}{{- end -}}
{{- end -}}
{{- toYaml (merge (dict) .Values.hooks.annotations (dict "linkerd.io/inject" "disabled")) -}}
{{- end }}

{{/*
The init containers that share a volume with Sluice, as JSON. They may write files that the check reads, such as those of
config.geoip. Sidecars are left out: the check does not read redis.passwordFile.
*/}}
{{- define "sluice.fileWriters" -}}
{{- $shared := list -}}
{{- range .Values.extraVolumeMounts -}}{{- $shared = append $shared .name -}}{{- end -}}
{{- $writers := list -}}
{{- range $container := .Values.extraInitContainers -}}
{{- range .volumeMounts -}}
{{- if and (has .name $shared) (not $container.restartPolicy) -}}{{- $writers = append $writers $container -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson (uniq $writers) -}}
{{- end }}

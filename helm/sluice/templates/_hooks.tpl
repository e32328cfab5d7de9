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
The names of the emptyDir volumes from which the check reads files, as JSON. The check does not read redis.passwordFile.
*/}}
{{- define "sluice.checkedEmptyDirs" -}}
{{- $settings := toJson (list (omit .Values.config "redis") (omit (.Values.config.redis | default dict) "passwordFile")) -}}
{{- $checked := list -}}
{{- range .Values.extraVolumeMounts -}}
{{- if contains (printf `"%s/` (clean .mountPath)) $settings -}}{{- $checked = append $checked .name -}}{{- end -}}
{{- end -}}
{{- $names := list -}}
{{- range .Values.extraVolumes -}}
{{- if and (hasKey . "emptyDir") (has .name $checked) -}}{{- $names = append $names .name -}}{{- end -}}
{{- end -}}
{{- toJson $names -}}
{{- end }}

{{/*
The init containers that share a volume with Sluice, as JSON. They may write files that the check reads, such as those of
config.geoip. A sidecar is included only if the check would lack its files: it may need credentials that the hook does not
have, and on a persistent volume, it would overwrite the files of the running instances.
*/}}
{{- define "sluice.fileWriters" -}}
{{- $shared := list -}}
{{- range .Values.extraVolumeMounts -}}{{- $shared = append $shared .name -}}{{- end -}}
{{- $emptyDirs := include "sluice.checkedEmptyDirs" . | fromJsonArray -}}
{{- $writers := list -}}
{{- range $container := .Values.extraInitContainers -}}
{{- range .volumeMounts -}}
{{- if has .name (ternary $shared $emptyDirs (empty $container.restartPolicy)) -}}{{- $writers = append $writers $container -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson (uniq $writers) -}}
{{- end }}

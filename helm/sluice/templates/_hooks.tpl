{{/*
The name label of the hook pods. An anti-affinity for "one pod per node" usually selects the name of the instances, and
would keep hook pods with that name off every node that runs an instance.
*/}}
{{- define "sluice.hookName" -}}
{{- include "sluice.name" . }}-hook
{{- end }}

{{/*
Labels of a pod that runs to its end: dict "root" $ "component" "check". The sidecar of a service mesh would keep it from
finishing. The chart's own labels win, or a service could select the pod.
*/}}
{{- define "sluice.hookLabels" -}}
{{- $own := set (include "sluice.labels" . | fromYaml) "app.kubernetes.io/name" (include "sluice.hookName" .root) -}}
{{- toYaml (merge $own .root.Values.hooks.labels (dict "sidecar.istio.io/inject" "false")) -}}
{{- end }}

{{/* Annotations of such a pod, except for those that make it a hook. */}}
{{- define "sluice.hookAnnotations" -}}
{{- range $name, $_ := .Values.hooks.annotations -}}
{{- if hasPrefix "helm.sh/hook" $name -}}{{- fail (printf "hooks.annotations.%s: the chart sets it; remove it" $name) -}}{{- end -}}
{{- end -}}
{{- toYaml (merge (dict) .Values.hooks.annotations (dict "linkerd.io/inject" "disabled")) -}}
{{- end }}

{{/* What the specs of the hook pods have in common. They run on the same kind of node as the instances, next to any pod. */}}
{{- define "sluice.hookPodSpec" -}}
restartPolicy: Never
{{ include "sluice.podSpec" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity:
  nodeAffinity:
    {{- toYaml . | nindent 4 }}
{{- end }}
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

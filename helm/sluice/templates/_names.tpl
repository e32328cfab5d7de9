{{/* The alias of a subchart may contain capitals and underscores, which Kubernetes rejects in names. */}}
{{- define "sluice.name" -}}
{{- .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{/* Leaves room for suffixes: names of services have at most 63 characters. Older versions of Kubernetes also require a letter at their start. */}}
{{- define "sluice.fullname" -}}
{{- $name := include "sluice.name" . -}}
{{- $default := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- if regexMatch "^[0-9]" $default -}}{{- $default = printf "%s-%s" $name .Release.Name -}}{{- end -}}
{{- .Values.fullnameOverride | default $default | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{/* "true" if the chart creates the service account. After --reuse-values, the value may be missing. */}}
{{- define "sluice.createsServiceAccount" -}}
{{- if dig "create" true .Values.serviceAccount -}}true{{- end -}}
{{- end }}

{{- define "sluice.serviceAccountName" -}}
{{- $default := ternary "default" (include "sluice.fullname" .) (include "sluice.createsServiceAccount" . | empty) -}}
{{- .Values.serviceAccount.name | default $default -}}
{{- end }}

{{- define "sluice.selector" -}}
app.kubernetes.io/name: {{ include "sluice.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the pods of Sluice, and no others of the release. */}}
{{- define "sluice.gatewaySelector" -}}
{{ include "sluice.selector" . }}
app.kubernetes.io/component: gateway
{{- end }}

{{/* Labels of an object of a component: dict "root" $ "component" "gateway". */}}
{{- define "sluice.labels" -}}
{{- $root := .root -}}
{{- $own := dict
      "helm.sh/chart" (printf "%s-%s" $root.Chart.Name ($root.Chart.Version | replace "+" "_"))
      "app.kubernetes.io/name" (include "sluice.name" $root)
      "app.kubernetes.io/instance" $root.Release.Name
      "app.kubernetes.io/version" $root.Chart.AppVersion
      "app.kubernetes.io/component" .component
      "app.kubernetes.io/part-of" "sluice"
      "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- toYaml (merge $own $root.Values.commonLabels) -}}
{{- end }}

{{- define "sluice.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{- printf "%s@%s" .repository .digest -}}
{{- else -}}
{{- printf "%s:%s" .repository (.tag | default $.Chart.AppVersion) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* The wildcard address, without colon and port. */}}
{{- define "sluice.everywhere" -}}
{{- ternary "[::]" "0.0.0.0" (eq .Values.ipFamily "IPv6") -}}
{{- end }}

{{/* Name of the headless service through which instances discover their peers. */}}
{{- define "sluice.peersHost" -}}
{{- printf "%s-peers.%s.svc" (include "sluice.fullname" .) .Release.Namespace -}}
{{- end }}

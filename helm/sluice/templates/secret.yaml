{{- $name := printf "%s-secrets" (include "sluice.fullname" .) }}
{{- $inUse := (include "sluice.inUse" . | fromJson).keys }}
{{- $data := dict }}
{{- range $key, $value := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if has $key $inUse }}{{- $_ := set $data $key $value }}{{- end }}
{{- end }}
{{- if not .Values.secrets.existingSecret }}
{{- $suffix := include "sluice.keySuffix" . }}
{{- range include "sluice.credentials" . | fromJsonArray }}
{{- /* A key in use keeps its value. The key without a suffix is for scripts and the next upgrade. */}}
{{- $value := get $data (print .key $suffix) | default (b64enc .value) }}
{{- $_ := set $data (print .key $suffix) $value }}
{{- $_ := set $data .key $value }}
{{- end }}
{{- end }}
{{- if $data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sluice.labels" (dict "root" . "component" "gateway") | nindent 4 }}
type: Opaque
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}

{{- if .Values.metrics.serviceMonitor.enabled }}
{{- with .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "sluice.fullname" $ | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- toYaml (merge (deepCopy .labels) (include "sluice.labels" (dict "root" $ "component" "admin") | fromYaml)) | nindent 4 }}
spec:
  {{- /* Aliases of a subchart share a release, so their jobs get the default name: that of the service. */}}
  {{- if eq $.Chart.Name "sluice" }}
  jobLabel: app.kubernetes.io/instance
  {{- end }}
  selector:
    matchLabels:
      {{- include "sluice.selector" $ | nindent 6 }}
      app.kubernetes.io/component: admin
  endpoints:
    - port: admin
      path: /metrics
      {{- with .interval }}
      interval: {{ . }}
      {{- end }}
      {{- with .relabelings }}
      relabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}

apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sluice.labels" (dict "root" . "component" "gateway") | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . | quote }}
  {{- end }}
  {{- /* With the policy Cluster, the pods would see the addresses of nodes instead of clients. */}}
  {{- $defaultPolicy := eq .Values.service.type "LoadBalancer" | ternary "Local" "" }}
  {{- with .Values.service.externalTrafficPolicy | default $defaultPolicy }}
  externalTrafficPolicy: {{ . | quote }}
  {{- end }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . | quote }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "sluice.gatewaySelector" . | nindent 4 }}
  ports:
    - name: http
      port: {{ .Values.service.port }}
      targetPort: http
      appProtocol: {{ if or .Values.config.tls .Values.tls.secretName }}https{{ else }}http{{ end }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- with (.Values.config.tls).redirect }}
    - name: redirect
      port: 80
      targetPort: {{ regexFind `\d+$` . }}
      appProtocol: http
    {{- end }}

# Separate from the service for clients, so that no load balancer or Ingress exposes it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.fullname" . }}-admin
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sluice.labels" (dict "root" . "component" "admin") | nindent 4 }}
spec:
  type: ClusterIP
  selector:
    {{- include "sluice.gatewaySelector" . | nindent 4 }}
  ports:
    - name: admin
      port: 9088
      targetPort: admin
      appProtocol: http
    {{- if hasKey .Values.config "forwardAuth" }}
    - name: forward-auth
      port: 9089
      targetPort: forward-auth
      appProtocol: http
    {{- end }}

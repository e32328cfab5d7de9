{{- if include "sluice.usesPeers" . }}
# The addresses of all instances, including those that are not ready: they join their peers before they accept requests.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sluice.fullname" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "sluice.labels" (dict "root" . "component" "peers") | nindent 4 }}
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "sluice.gatewaySelector" . | nindent 4 }}
  {{- /* The targets are numbers. If Helm 3 or kubectl apply adds the TCP and the UDP port to an existing
  container, Kubernetes merges them into one port, and their names no longer match. */}}
  ports:
    - name: peers-tcp
      port: 7946
      targetPort: 7946
    - name: peers-udp
      port: 7946
      targetPort: 7946
      protocol: UDP
{{- end }}

{{- if (.Values.serviceMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "eagledb.name" . }}
  labels: {{- include "eagledb.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The supplied alert rules expect the job name eagledb.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "eagledb.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
{{- end }}

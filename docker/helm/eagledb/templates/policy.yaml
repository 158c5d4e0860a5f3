{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "eagledb.name" . }}
  labels: {{- include "eagledb.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "eagledb.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "eagledb.labels" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "eagledb.jobLabels" . | nindent 14 }}
        {{- range .Values.networkPolicy.nodes }}
        - {{ toJson . }}
        {{- end }}
    {{- $ports := dict "6379" .Values.networkPolicy.clients "9121" .Values.networkPolicy.metrics }}
    {{- if .Values.sentinelPort }}
    {{- $_ := set $ports "26379" .Values.networkPolicy.clients }}
    {{- end }}
    {{- range $port, $peers := $ports }}
    - ports: [{port: {{ $port }}}]
      {{- with $peers }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
{{- end }}

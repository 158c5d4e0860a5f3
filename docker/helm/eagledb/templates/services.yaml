# The names of the pods. They must resolve before the pods are ready, because a pod is ready only in a cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "eagledb.name" . }}-nodes
  labels: {{- include "eagledb.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "eagledb.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 6379}
    - {name: bus, port: 16379}
    - {name: metrics, port: 9121}
    {{- if .Values.sentinelPort }}
    - {name: sentinel, port: 26379}
    {{- end }}
---
# Where clients connect first.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "eagledb.name" . }}
  labels: {{- include "eagledb.labels" . | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector: {{- include "eagledb.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 6379}
    {{- if .Values.sentinelPort }}
    - {name: sentinel, port: 26379}
    {{- end }}

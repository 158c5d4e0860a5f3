apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "eagledb.name" . }}
  labels: {{- include "eagledb.labels" . | nindent 4 }}
spec:
  # Any two pods may be the two copies of one shard.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "eagledb.labels" . | nindent 6 }}

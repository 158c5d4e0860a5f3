# The value of cluster-form. It is outside the pods' template, so that a change of the shape restarts no pod.
#
# Each pod is a seed by its own name: the name of a missing pod does not resolve, so no cluster is founded without it. The
# service's name would list only the pods that exist.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "eagledb.name" . }}-form
  labels: {{- include "eagledb.labels" . | nindent 4 }}
data:
  line: >-
    {{ .Values.shards }} {{ .Values.replicas }}
    {{- range until (include "eagledb.dataPods" . | int) }}
    {{ include "eagledb.name" $ }}-{{ . }}.{{ include "eagledb.domain" $ }}
    {{- end }}
  {{- include "eagledb.secretNames" . | nindent 2 }}

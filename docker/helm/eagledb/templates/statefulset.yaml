{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "eagledb.name" .) -}}
{{- if and (include "eagledb.hasOwnAccess" .) (gt (dig "spec" "replicas" 0 $running | int) (include "eagledb.pods" . | int)) -}}
{{- fail "extraArgs change how to connect, so the chart cannot drain pods. Run `eagledb cluster scale` and `kubectl scale` first." -}}
{{- end -}}
{{- if and .Values.sentinel (or (ne (int .Values.shards) 1) (ne (int .Values.replicas) 1)) -}}
{{- fail "sentinel needs shards=1 and replicas=1." -}}
{{- end -}}
{{- if and $running (eq (toJson $running.spec | contains "--cluster-witness yes") (empty .Values.sentinel)) -}}
{{- fail "sentinel cannot be turned on or off in a running cluster." -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "eagledb.name" . }}
  labels: {{- include "eagledb.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "eagledb.name" . }}-nodes
  replicas: {{ include "eagledb.pods" . }}
  # No pod is ready before all have started.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "eagledb.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "eagledb.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- $pod := include "eagledb.podSettings" . | fromYaml }}
      {{- if .Values.storage.sharedMemory }}
      {{- $_ := set $pod "volumes" (append ($pod.volumes | default list) (dict "name" "shm" "emptyDir" (dict "medium" "Memory"))) }}
      {{- end }}
      {{- with .Values.extraVolumes }}
      {{- $_ := set $pod "volumes" (concat ($pod.volumes | default list) .) }}
      {{- end }}
      {{- toYaml $pod | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        - {{ toJson . }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "eagledb.labels" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: eagledb
          {{- include "eagledb.containerSettings" $ | nindent 10 }}
          args: {{ include "eagledb.args" . }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: {{ .Values.zoneField | quote }}}}}
            - {name: CLUSTER_FORM, valueFrom: {configMapKeyRef: {name: {{ include "eagledb.name" . }}-form, key: line}}}
            - {name: OWN_PASSWORD, value: {{ .Values.passwordSecret | default "" | quote }}}
            - {name: OWN_PREVIOUS, value: {{ .Values.previousPasswordSecret | default "" | quote }}}
            - {name: OWN_BUS, value: {{ .Values.busSecret | default "" | quote }}}
            - {name: VALID_PASSWORDS, valueFrom: {configMapKeyRef: {name: {{ include "eagledb.name" . }}-form, key: passwords, optional: true}}}
            - {name: VALID_BUS, valueFrom: {configMapKeyRef: {name: {{ include "eagledb.name" . }}-form, key: bus, optional: true}}}
            {{- $upgrade := print (include "eagledb.name" .) "-upgrade" }}
            - {name: NEXT_PASSWORDS, valueFrom: {configMapKeyRef: {name: {{ $upgrade }}, key: passwords, optional: true}}}
            - {name: NEXT_BUS, valueFrom: {configMapKeyRef: {name: {{ $upgrade }}, key: bus, optional: true}}}
            {{- include "eagledb.secrets" . | nindent 12 }}
            {{- with .Values.sentinelPasswordSecret }}
            - {name: SENTINEL_PASSWORD, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password}}}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 6379}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
            {{- if .Values.sentinelPort }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
          # Liveness does not depend on other nodes, so a node that waits for them is not restarted.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means that the next pod may go down. A node needs some seconds to notice that it reaches no other.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            successThreshold: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.storage.sharedMemory }}
            - {name: shm, mountPath: /dev/shm}
            {{- end }}
            {{- if (.Values.tls).secret }}
            - {name: tls, mountPath: /run/tls, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}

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
      labels: {{- include "eagledb.labels" . | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "eagledb.labels" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: eagledb
          image: {{ .Values.image | quote }}
          args: {{ include "eagledb.args" . }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: {{ .Values.zoneField | quote }}}}}
            {{- with .Values.passwordSecret }}
            - {name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password}}}
            {{- end }}
            {{- with .Values.busSecret }}
            - {name: BUS_SECRET, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: bus}}}
            {{- end }}
          ports:
            - {name: client, containerPort: 6379}
            - {name: bus, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          # Liveness does not depend on other nodes, so a node that waits for them is not restarted.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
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

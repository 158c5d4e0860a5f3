{{- if not (include "eagledb.hasOwnAccess" .) }}
{{- $tasks := dict "inspect" "pre-upgrade,pre-rollback" "prepare" "pre-upgrade,pre-rollback" "reshape" "post-upgrade,post-rollback" "check" "test" }}
{{- /* No hook: `helm install --wait` would run it only once the witness is ready, which needs this job. */}}
{{- if and .Values.sentinel .Release.IsInstall }}
{{- $_ := set $tasks "witness" "" }}
{{- end }}
{{- range $task, $hooks := $tasks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "eagledb.name" $ }}-{{ $task }}
  labels: {{- include "eagledb.jobLabels" $ | nindent 4 }}
  {{- with $hooks }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-weight: {{ eq $task "inspect" | ternary "-2" "0" | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "eagledb.jobLabels" $ | nindent 8 }}
    spec:
      {{- include "eagledb.podSettings" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ $task }}
          {{- include "eagledb.containerSettings" $ | nindent 10 }}
          args: [bash, -c, {{ $.Files.Get "files/job.sh" | toRawJson }}, job.sh, {{ $task }}]
          env:
            - {name: NAME, value: {{ include "eagledb.name" $ | quote }}}
            - {name: DOMAIN, value: {{ include "eagledb.domain" $ | quote }}}
            - {name: SHARDS, value: {{ $.Values.shards | quote }}}
            - {name: REPLICAS, value: {{ $.Values.replicas | quote }}}
            {{- with $.Values.sentinel }}
            - {name: SENTINEL, value: {{ . | quote }}}
            {{- end }}
            {{- with $.Values.preset }}
            - {name: PRESET, value: {{ . | quote }}}
            {{- end }}
            {{- if eq "durable" ($.Values.preset | default (empty $.Values.cache | ternary "durable" "cache")) }}
            - {name: MAXMEMORY, value: {{ include "eagledb.maxmemory" $ | quote }}}
            {{- end }}
            {{- include "eagledb.secrets" $ | nindent 12 }}
          resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: "1", memory: 256Mi}}
          {{- if ($.Values.tls).secret }}
          volumeMounts:
            - {name: tls, mountPath: /run/tls, readOnly: true}
          {{- end }}
{{- end }}
{{- /*
Helm applies the new values only after the job `prepare` has changed the secrets. So this ConfigMap tells a starting container of them
earlier: after the job `inspect` has accepted the upgrade. Helm deletes a hook only within its own phase, so a second hook of the same name
removes the first one after the upgrade.
*/}}
{{- range list "post-upgrade,post-rollback,post-delete" "pre-upgrade,pre-rollback" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "eagledb.name" $ }}-upgrade
  labels: {{- include "eagledb.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ . }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation{{ if hasPrefix "post" . }},hook-succeeded{{ end }}
data: {{- include "eagledb.secretNames" $ | nindent 2 }}
{{- end }}
{{- end }}

{{- /* The archiver; and for a cluster that starts from an archive, one restore or a follower. With --reuse-values, the maps may be absent. */ -}}
{{- $archive := .Values.archive | default dict }}
{{- $from := .Values.fromArchive | default dict }}
{{- $tasks := dict }}
{{- if and $archive.url (not $from.standby) }}
{{- $options := list "--keep" ($archive.keep | default "7d") "--snapshot-every" ($archive.snapshotEvery | default "24h") }}
{{- with $archive.interval }}
{{- $options = concat $options (list "--interval" .) }}
{{- end }}
{{- $_ := set $tasks "archive" (dict "store" $archive "words" (concat (list "archive" "run") $options)) }}
{{- end }}
{{- if $from.standby }}
{{- $_ := required "fromArchive.standby needs fromArchive.url" $from.url }}
{{- $words := list "standby" "follow" "--delay" ($from.delay | default "0s") "--work-dir" "/work" }}
{{- if $from.replace }}
{{- $words = append $words "--replace" }}
{{- end }}
{{- $_ := set $tasks "standby" (dict "store" $from "words" $words) }}
{{- else if and $from.url .Release.IsInstall }}
{{- $words := list "restore" "--at" ($from.at | default "latest") "--work-dir" "/work" }}
{{- with $from.timeline }}
{{- $words = concat $words (list "--timeline" (toString .)) }}
{{- end }}
{{- $_ := set $tasks "restore" (dict "store" $from "words" $words) }}
{{- /* The archiver refuses the new cluster until it has its data, so the archive's latest instant is never empty. */}}
{{- if eq (trimSuffix "/" $from.url) (trimSuffix "/" ($archive.url | default "")) }}
{{- $_ := set $tasks "adopt" (dict "store" $archive "words" (list "archive" "adopt")) }}
{{- end }}
{{- end }}
{{- if and $tasks (include "eagledb.hasOwnAccess" .) }}
{{- fail "extraArgs change how to connect, so the chart cannot run the commands of an archive." }}
{{- end }}
{{- range $name, $task := $tasks }}
{{- $isJob := has $name (list "restore" "adopt") }}
---
apiVersion: {{ $isJob | ternary "batch/v1" "apps/v1" }}
kind: {{ $isJob | ternary "Job" "Deployment" }}
metadata:
  name: {{ include "eagledb.name" $ }}-{{ $name }}
  labels: {{- include "eagledb.jobLabels" $ | nindent 4 }}
  {{- if $isJob }}
  annotations:
    helm.sh/hook: post-install
    helm.sh/hook-weight: {{ eq $name "adopt" | ternary "1" "0" | quote }}
    helm.sh/hook-delete-policy: before-hook-creation
  {{- end }}
spec:
  {{- if $isJob }}
  backoffLimit: 0
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "eagledb.jobLabels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $name }}
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "eagledb.jobLabels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $name }}
    spec:
      {{- $pod := include "eagledb.podSettings" $ | fromYaml }}
      {{- $volumes := append ($pod.volumes | default list) (dict "name" "work" "emptyDir" dict) }}
      {{- with $task.store.keySecret }}
      {{- $volumes = append $volumes (dict "name" "key" "secret" (dict "secretName" .)) }}
      {{- end }}
      {{- set $pod "volumes" $volumes | toYaml | nindent 6 }}
      {{- with $task.store.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- if $isJob }}
      restartPolicy: Never
      {{- end }}
      containers:
        - name: {{ $name }}
          {{- include "eagledb.containerSettings" $ | nindent 10 }}
          {{- $script := list "bash" "-c" ($.Files.Get "files/job.sh") "job.sh" "run" }}
          {{- $key := empty $task.store.keySecret | ternary list (list "--key-file" "/run/archive/key") }}
          args: {{ concat $script $task.words $key (list $task.store.url) | toRawJson }}
          env:
            - {name: NAME, value: {{ include "eagledb.name" $ | quote }}}
            - {name: DOMAIN, value: {{ include "eagledb.domain" $ | quote }}}
            - {name: SHARDS, value: {{ $.Values.shards | quote }}}
            - {name: REPLICAS, value: {{ $.Values.replicas | quote }}}
            {{- include "eagledb.secrets" $ | nindent 12 }}
          {{- with $task.store.environmentSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          resources: {{ $task.store.resources | default dict | toJson }}
          volumeMounts:
            - {name: work, mountPath: /work}
            {{- if $task.store.keySecret }}
            - {name: key, mountPath: /run/archive, readOnly: true}
            {{- end }}
            {{- if ($.Values.tls).secret }}
            - {name: tls, mountPath: /run/tls, readOnly: true}
            {{- end }}
{{- end }}

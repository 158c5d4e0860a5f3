{{/* Short enough for the labels that a StatefulSet derives from it. */}}
{{- define "eagledb.name" -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "eagledb.labels" -}}
app.kubernetes.io/name: eagledb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The services and the disruption budget must not take a job for a node. */}}
{{- define "eagledb.jobLabels" -}}
app.kubernetes.io/name: eagledb-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "eagledb.dataPods" -}}
{{- mul .Values.shards (add1 .Values.replicas) -}}
{{- end -}}

{{/* The witness is the last pod. */}}
{{- define "eagledb.pods" -}}
{{- add (include "eagledb.dataPods" .) (empty .Values.sentinel | ternary 0 1) -}}
{{- end -}}

{{/* A pod's host name is its own name in this domain. */}}
{{- define "eagledb.domain" -}}
{{- printf "%s-nodes.%s.svc.%s" (include "eagledb.name" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* Not empty if extraArgs change the login, the port, or the names of hosts or commands, on which the jobs rely. */}}
{{- define "eagledb.hasOwnAccess" -}}
{{- join " " .Values.extraArgs | regexFind "--(requirepass|aclfile|user default|port|tls-cluster|cluster-announce-hostname|rename-command) " -}}
{{- end -}}

{{/* The maxmemory that fits a quantity of memory or disk, such as 2Gi. */}}
{{- define "eagledb.within" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := toString . | regexFind "[A-Za-z]*$" -}}
{{- $bytes := mulf (toString . | trimSuffix $unit) (get $units $unit | required (print . " has an unknown unit")) | int64 -}}
{{- div (max (sub $bytes 134217728 | mul 2) $bytes) 3 -}}
{{- end -}}

{{/* In bytes. It is empty without a memory limit, or if extraArgs set it. The preset cache always gets one: it would take the node. */}}
{{- define "eagledb.maxmemory" -}}
{{- $limit := ((.Values.resources).limits).memory -}}
{{- if not (join " " .Values.extraArgs | contains "--maxmemory ") -}}
{{- if eq "cache" (toString .Values.preset) -}}
{{- $memory := $limit | default ((.Values.resources).requests).memory | default "1Gi" -}}
{{- min (include "eagledb.within" $memory) (include "eagledb.within" .Values.storage.size) -}}
{{- else if $limit -}}
{{- include "eagledb.within" $limit -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The server's command line. A shell chooses the address of the probes, because a machine may lack either kind. */}}
{{- define "eagledb.args" -}}
{{- $start := `case $POD_IP in *:*) all=:: ;; *) all=0.0.0.0 ;; esac; exec docker-entrypoint.sh eagledb --metrics-bind $all "$@"` -}}
{{- $start = print (.Files.Get "files/secrets.sh") $start -}}
{{- $args := list "sh" "-c" $start "sh" "--metrics-port" "9121" "--cluster-enabled" "yes" "--cluster-form $(CLUSTER_FORM)" -}}
{{- with .Values.sentinel -}}
{{- $role := `case $POD_NAME in *-2) set -- --cluster-witness yes "$@" ;; *) set -- "--cluster-form $CLUSTER_FORM" "$@" ;; esac; ` -}}
{{- $args = list "sh" "-c" (print $role $start) "sh" "--metrics-port" "9121" "--cluster-sentinel-name" . -}}
{{- end -}}
{{- if .Values.sentinelPort -}}
{{- $_ := required "sentinelPort needs sentinel" .Values.sentinel -}}
{{- $args = concat $args (list "--cluster-sentinel-port" "26379") -}}
{{- end -}}
{{- if .Values.sentinelPasswordSecret -}}
{{- $args = concat $args (list "--cluster-sentinel-password" "$(SENTINEL_PASSWORD)") -}}
{{- end -}}
{{- with .Values.dialect -}}
{{- $args = concat $args (list "--dialect" .) -}}
{{- end -}}
{{- $host := printf "$(POD_NAME).%s" (include "eagledb.domain" .) -}}
{{- $args = concat $args (list "--cluster-announce-ip" "$(POD_IP)" "--cluster-announce-hostname" $host) -}}
{{- $args = concat $args (list "--availability-zone" "$(ZONE)" "--shutdown-on-sigterm" "failover") -}}
{{- if .Values.preset -}}
{{- $args = concat $args (list "--preset" .Values.preset "--cluster-sharing" "no") -}}
{{- else if .Values.cache -}}
{{- $args = concat $args (list "--cluster-replica-validity-factor" "0" "--maxmemory-policy" "allkeys-lru") -}}
{{- else -}}
{{- $args = concat $args (list "--cluster-lossless" "yes" "--appendonly" "yes") -}}
{{- end -}}
{{- if .Values.storage.sharedMemory -}}
{{- $args = concat $args (list "--pool-path" "shm:eagle.pool") -}}
{{- end -}}
{{- with include "eagledb.maxmemory" . -}}
{{- $args = concat $args (list "--maxmemory" .) -}}
{{- end -}}
{{- if (.Values.archive).url -}}
{{- $args = concat $args (list "--archive-mode" "yes") -}}
{{- end -}}
{{- if (.Values.fromArchive).standby -}}
{{- $args = concat $args (list "--standby-mode" "yes") -}}
{{- end -}}
{{- if .Values.passwordSecret -}}
{{- $args = concat $args (list "--requirepass" "$(REDISCLI_AUTH)" "--masterauth" "$(REDISCLI_AUTH)") -}}
{{- end -}}
{{- if .Values.previousPasswordSecret -}}
{{- $_ := required "previousPasswordSecret needs passwordSecret" .Values.passwordSecret -}}
{{- end -}}
{{- if .Values.busSecret -}}
{{- $args = concat $args (list "--cluster-bus-secret" "$(BUS_SECRET)") -}}
{{- end -}}
{{- if (.Values.tls).secret -}}
{{- $args = concat $args (list "--port" "0" "--tls-port" "6379" "--tls-cluster" "yes" "--tls-replication" "yes") -}}
{{- $args = concat $args (list "--tls-cert-file" "/run/tls/tls.crt" "--tls-key-file" "/run/tls/tls.key") -}}
{{- $clients := empty .Values.tls.authClients | ternary "optional" "yes" -}}
{{- $args = concat $args (list "--tls-ca-cert-file" "/run/tls/ca.crt" "--tls-auth-clients" $clients) -}}
{{- end -}}
{{- /* YAML reads yes as a boolean, and toString would give a large number an exponent. */ -}}
{{- range .Values.extraArgs -}}
{{- if kindIs "bool" . -}}
{{- $args = append $args (ternary "yes" "no" .) -}}
{{- else -}}
{{- $args = append $args (kindIs "string" . | ternary . (toJson .)) -}}
{{- end -}}
{{- end -}}
{{- toRawJson $args -}}
{{- end -}}

{{/* The settings that nodes and jobs have in common. */}}
{{- define "eagledb.podSettings" -}}
automountServiceAccountToken: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- with .Values.podSecurityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext:
  runAsNonRoot: true
  {{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- with (.Values.tls).secret }}
volumes:
  - {name: tls, secret: {secretName: {{ . | quote }}}}
{{- end }}
{{- end -}}

{{/* The same for their containers. */}}
{{- define "eagledb.containerSettings" -}}
image: {{ .Values.image | quote }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- with .Values.containerSecurityContext }}
securityContext: {{ toJson . }}
{{- else }}
securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}
{{- end -}}

{{/* The names of the Secrets that a starting container may use. */}}
{{- define "eagledb.secretNames" -}}
passwords: {{ list .Values.passwordSecret .Values.previousPasswordSecret | compact | join " " | quote }}
bus: {{ .Values.busSecret | default "" | quote }}
{{- end -}}

{{- define "eagledb.secrets" -}}
{{- with .Values.passwordSecret }}
- {name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password}}}
{{- end }}
{{- with .Values.previousPasswordSecret }}
- {name: PREVIOUS_PASSWORD, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password}}}
{{- end }}
{{- with .Values.busSecret }}
- {name: BUS_SECRET, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: bus}}}
{{- end }}
{{- end -}}

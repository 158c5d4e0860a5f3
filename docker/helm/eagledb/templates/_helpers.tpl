{{/* Short enough for the labels that a StatefulSet derives from it. */}}
{{- define "eagledb.name" -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "eagledb.labels" -}}
app.kubernetes.io/name: eagledb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "eagledb.pods" -}}
{{- mul .Values.shards (add1 .Values.replicas) -}}
{{- end -}}

{{/*
The server's options. Each pod is a seed by its own name: the name of a missing pod does not resolve, so no cluster is
founded without it. The service's name would list only the pods that exist.
*/}}
{{- define "eagledb.args" -}}
{{- $name := include "eagledb.name" . -}}
{{- $domain := printf "%s-nodes.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
{{- $args := list "eagledb" "--cluster-enabled" "yes" "--cluster-form" .Values.shards .Values.replicas -}}
{{- range until (include "eagledb.pods" . | int) -}}
{{- $args = append $args (printf "%s-%d.%s" $name . $domain) -}}
{{- end -}}
{{- $args = concat $args (list "--cluster-announce-ip" "$(POD_IP)" "--cluster-announce-hostname" (printf "$(POD_NAME).%s" $domain)) -}}
{{- $args = concat $args (list "--availability-zone" "$(ZONE)" "--cluster-replica-validity-factor" "0") -}}
{{- $args = concat $args (list "--shutdown-on-sigterm" "failover" "--metrics-port" "9121" "--metrics-bind" "0.0.0.0") -}}
{{- if .Values.passwordSecret -}}
{{- $args = concat $args (list "--requirepass" "$(REDISCLI_AUTH)" "--masterauth" "$(REDISCLI_AUTH)") -}}
{{- end -}}
{{- if .Values.busSecret -}}
{{- $args = concat $args (list "--cluster-bus-secret" "$(BUS_SECRET)") -}}
{{- end -}}
{{- concat $args .Values.extraArgs | toStrings | toJson -}}
{{- end -}}

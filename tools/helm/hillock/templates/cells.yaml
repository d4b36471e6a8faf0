{{/* The map of the cells: a ConfigMap for the brokers and for move_namespace.sh, and a Service for each namespace. */}}
{{- define "hillock.namespaceServices" }}
{{- $ports := list (dict "name" "tls" "port" (int .Root.Values.service.port) "targetPort" "tls") }}
{{- if .Values.gateway.enabled }}
{{- $scheme := .Values.gateway.tlsSecret | empty | ternary "http" "https" }}
{{- $ports = append $ports (dict "name" $scheme "port" (int .Root.Values.gateway.service.port) "targetPort" $scheme) }}
{{- end }}
{{- range $namespace, $cell := omit .Map.routes "*" }}
{{- if eq $cell $.Cell }}
---
apiVersion: v1
kind: Service
metadata: {{- include "hillock.metadata" (list $.Root "namespace" (print "-ns-" $namespace)) | nindent 2 }}
  annotations: {hillock/cell: {{ quote $cell }}}
spec:
  # All pods of the cell. Each port leads only to those that have a port of that name: the brokers, or the gateway.
  selector: {{ omit (include "hillock.selector" (list $ "broker") | fromYaml) "app.kubernetes.io/component" | toJson }}
  ports: {{ toJson $ports }}
  sessionAffinity: {{ and $.Values.gateway.enabled (gt (int $.Values.gateway.replicas) 1) | ternary "ClientIP" "None" }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.cells }}
{{- $map := include "hillock.map" . | fromJson }}
{{- $owners := list }}
{{- range $namespace, $cell := $map.owners }}
{{- $owners = append $owners (printf "%s=%s" $namespace $cell) }}
{{- end }}
{{- $data := dict "owners" (join "," $owners) "namespace" "" "from" "" "to" "" "step" "" "source" "" "target" "" "url" "" }}
{{- with $map.move }}
{{- $target := include "hillock.cellName" (list $ .to) }}
{{- $url := include "hillock.url" (dict "Values" $.Values "Release" $.Release "Service" $target) }}
{{- $data = mergeOverwrite $data . (dict "source" (include "hillock.cellName" (list $ .from)) "target" $target "url" $url) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "hillock.metadata" (list . "cells" "-cells") | nindent 2 }}
  # It says what is on the volumes, which also outlive the release.
  annotations: {helm.sh/resource-policy: keep}
data: {{- toYaml $data | nindent 2 }}
{{- include "hillock.eachCell" (list . "hillock.namespaceServices") }}
{{- end }}

{{/* One PodMonitor each for the brokers, the gateway and the relays, with the jobs that docs/monitoring/alerts.yml expects. */}}
{{- define "hillock.podMonitors" }}
{{- if .Values.podMonitor.enabled }}
{{- $monitor := .Values.podMonitor }}
{{- $brokers := not .Values.cells }}
{{- $relays := and (not .Cell) .Values.outboxes }}
{{- range $component, $present := dict "broker" $brokers "gateway" (and $brokers .Values.gateway.enabled) "outbox" $relays }}
{{- $suffix := eq $component "broker" | ternary "" (print "-" $component) }}
{{- if $present }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ print (include "hillock.fullname" $) $suffix | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "hillock.labels" (list $ $component $monitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "hillock.selector" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    - path: /metrics
      {{- if ne $component "gateway" }}
      port: metrics
      {{- else if $.Values.gateway.tlsSecret }}
      port: https
      scheme: https
      tlsConfig:
        serverName: {{ include "hillock.host" (list $ "-gateway") }}
        ca:
          secret: {name: {{ quote $.Values.gateway.tlsSecret }}, key: ca.crt}
      {{- else }}
      port: http
      {{- end }}
      interval: {{ quote $monitor.interval }}
      {{- if ne $component "outbox" }}
      authorization:
        credentials: {name: {{ quote $monitor.tokenSecret }}, key: {{ quote $monitor.tokenKey }}}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: hillock{{ $suffix }}}
        {{- with $.Cell }}
        - {action: replace, targetLabel: cell, replacement: {{ quote . }}}
        {{- end }}
        {{- if eq $component "outbox" }}
        - {action: replace, targetLabel: outbox, sourceLabels: [__meta_kubernetes_pod_label_hillock_outbox]}
        {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.podMonitors") }}
{{- /* The relays belong to no cell. */}}
{{- if .Values.cells }}
{{- include "hillock.podMonitors" . }}
{{- end }}

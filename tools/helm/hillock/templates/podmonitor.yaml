{{/* One PodMonitor for the brokers and one for the gateway. The rules in docs/monitoring/alerts.yml expect the job "hillock". */}}
{{- if .Values.podMonitor.enabled }}
{{- $monitor := .Values.podMonitor }}
{{- range $component := .Values.gateway.enabled | ternary (list "broker" "gateway") (list "broker") }}
{{- $suffix := eq $component "gateway" | ternary "-gateway" "" }}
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
      {{- if eq $component "broker" }}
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
      authorization:
        credentials: {name: {{ quote $monitor.tokenSecret }}, key: {{ quote $monitor.tokenKey }}}
      relabelings:
        - {action: replace, targetLabel: job, replacement: hillock{{ $suffix }}}
{{- end }}
{{- end }}

{{/* files/alerts.yml is a copy of docs/monitoring/alerts.yml, because a chart cannot read files outside its directory. */}}
{{- if (.Values.prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "hillock.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hillock.labels" (list . "broker" .Values.prometheusRule.labels) | nindent 4 }}
{{- /* One cell that works must not hide another that has disappeared. */}}
{{- $labels := empty .Values.cells | ternary "(job, namespace)" "(job, namespace, cell)" }}
spec: {{- .Files.Get "files/alerts.yml" | replace "(job, namespace)" $labels | nindent 2 }}
{{- end }}

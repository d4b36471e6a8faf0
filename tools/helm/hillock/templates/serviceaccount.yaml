{{/* An identity without permissions, for annotations such as those of cloud IAM. */}}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "hillock.serviceAccount" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "hillock.labels" (list . "broker") | nindent 4 }}
  {{- include "hillock.present" (list 2 (pick .Values.serviceAccount "annotations")) }}
automountServiceAccountToken: false
{{- end }}

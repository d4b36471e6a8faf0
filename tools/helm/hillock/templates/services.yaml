{{/* The Service for clients, and the headless one that gives each broker its name. */}}
{{- define "hillock.services" }}
{{ include "hillock.service" (list . "broker" "" .Values.service "tls") }}
---
apiVersion: v1
kind: Service
metadata: {{- include "hillock.metadata" (list . "broker" "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "hillock.selector" (list . "broker") | nindent 4 }}
  ports:
    - {name: tls, port: 4334}
    - {name: tls-cluster, port: 4335}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.services") }}

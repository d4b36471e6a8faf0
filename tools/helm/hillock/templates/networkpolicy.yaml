{{/* Limits who can connect to the brokers, the gateway and the relays. Outgoing connections stay open, because the addresses of DNS,
S3, databases, identity providers and the API server differ in every cluster. */}}
{{- define "hillock.networkPolicies" }}
{{- if (.Values.networkPolicy).enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $brokers := include "hillock.selector" (list . "broker") | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "hillock.metadata" (list . "broker" "") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ toJson $brokers }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4335}]
      from: [{podSelector: {matchLabels: {{ toJson $brokers }}}}]
    - ports: [{port: 4334}]
      {{- with $policy.clients }}
      {{- $release := dict "matchLabels" (omit $brokers "app.kubernetes.io/component") }}
      {{- if $.Cell }}
      {{- $instances := list $.Release.Name }}
      {{- range $cell, $_ := omit $.Root.Values.cells "main" }}
      {{- $instances = append $instances (include "hillock.cellName" (list $.Root $cell)) }}
      {{- end }}
      {{- $_ := set $release "matchLabels" (pick $brokers "app.kubernetes.io/name") }}
      {{- $_ = set $release "matchExpressions" (list (dict "key" "app.kubernetes.io/instance" "operator" "In" "values" $instances)) }}
      {{- end }}
      from: {{ append . (dict "podSelector" $release) | toJson }}
      {{- end }}
    - ports: [{port: 4337}]
      {{- with $policy.scrapers }}
      {{- $backups := dict "podSelector" (dict "matchLabels" (include "hillock.selector" (list $ "backup") | fromYaml)) }}
      from: {{ ($.Values.backup).schedule | empty | ternary . (append . $backups) | toJson }}
      {{- end }}
{{- if .Values.gateway.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "hillock.metadata" (list . "gateway" "-gateway") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ include "hillock.selector" (list . "gateway") | fromYaml | toJson }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4336}]
      {{- with $policy.gatewayClients }}
      from: {{ concat . $policy.scrapers | toJson }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.networkPolicies") }}
{{- if and (.Values.networkPolicy).enabled .Values.outboxes }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "hillock.metadata" (list . "outbox" "-outbox") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ include "hillock.selector" (list . "outbox") | fromYaml | toJson }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4338}]
      {{- with .Values.networkPolicy.scrapers }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}

{{/*
The generated Secrets. Each keeps the content that it already has in the cluster, and outlives the release as the volumes do.
The certificate is issued again, by the same CA, if its Secret is missing or its names change.
*/}}
{{- define "hillock.secret" }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "hillock.metadata" (list .root "broker" .suffix) | nindent 2 }}
  annotations: {{- merge (dict "helm.sh/resource-policy" "keep") (.annotations | default dict) | toYaml | nindent 4 }}
type: {{ hasKey .data "tls.key" | ternary "kubernetes.io/tls" "Opaque" }}
data: {{- toYaml .data | nindent 2 }}
{{- end }}

{{- $name := include "hillock.fullname" . }}
{{- $random := dict "-admin" .Values.adminToken }}
{{- $cells := include "hillock.cellSummaries" . | fromJsonArray }}
{{- range $cells }}
{{- if gt (int .replicas) 1 }}
{{- $_ := set $random "-cluster-key" $.Values.clusterKey }}
{{- end }}
{{- end }}
{{- range $suffix, $values := $random }}
{{- if not $values.existingSecret }}
{{- $data := (lookup "v1" "Secret" $.Release.Namespace (print $name $suffix)).data | default (dict $values.key (randAlphaNum 48 | b64enc)) }}
{{- if not (hasKey $data $values.key) }}
{{- fail (printf "the Secret %s%s has no key %q; set `key` back to %q" $name $suffix $values.key (keys $data | first)) }}
{{- end }}
{{- include "hillock.secret" (dict "root" $ "suffix" $suffix "data" $data) }}
{{- end }}
{{- end }}

{{- if not .Values.tls.existingSecret }}
{{- $days := 3650 }}
{{- $ca := dict }}
{{- with (lookup "v1" "Secret" .Release.Namespace (print $name "-ca")).data }}
{{- $ca = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $ca = genCAWithKey (print $name " CA") $days (genPrivateKey "ecdsa") }}
{{- end }}
{{- include "hillock.secret" (dict "root" . "suffix" "-ca" "data" (dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key))) }}

{{- /* The names of five pods, so that the cluster can grow with the same certificate. */}}
{{- $names := include "hillock.hosts" (list . "") | splitList " " }}
{{- range until 5 }}
{{- $names = append $names (printf "%s-%d.%s" $name . (include "hillock.host" (list $ "-nodes"))) }}
{{- end }}
{{- /* A wildcard covers the Services of cells and namespaces, because the broker cannot load a certificate with many hundred names. */}}
{{- $zone := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain }}
{{- range $cell, $_ := .Values.cells }}
{{- $names = concat $names (list (print "*." $zone) (printf "*.%s-nodes.%s" (include "hillock.cellName" (list $ $cell)) $zone)) }}
{{- end }}
{{- $names = concat $names (list "localhost") .Values.tls.extraNames | uniq }}
{{- $addresses := concat (list "127.0.0.1" "::1") .Values.tls.extraAddresses | uniq }}
{{- $inputs := list $ca.Cert $names $addresses | toJson | sha256sum }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (print $name "-tls") }}
{{- $data := $old.data }}
{{- if ne (dig "metadata" "annotations" "hillock/issued-for" "" $old) $inputs }}
{{- $new := genSignedCertWithKey $name $addresses $names $days $ca (genPrivateKey "ecdsa") }}
{{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (b64enc $ca.Cert) }}
{{- end }}
{{- include "hillock.secret" (dict "root" . "suffix" "-tls" "data" $data "annotations" (dict "hillock/issued-for" $inputs)) }}
{{- end }}

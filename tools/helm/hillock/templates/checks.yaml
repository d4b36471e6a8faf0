{{/* Refuses what values.schema.json cannot see: values that contradict each other or the installed release. It creates no object. */}}
{{- define "hillock.checks" }}
{{- $name := include "hillock.fullname" . }}
{{- $replicas := int .Values.replicas | toString }}

{{- $recorded := list }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $recorded = append $recorded (first .spec.volumeClaimTemplates) }}
{{- end }}
{{- range until 5 }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- $recorded = append $recorded . }}
{{- end }}
{{- end }}
{{- range $recorded }}
{{- $was := dig "metadata" "labels" "hillock/replicas" $replicas . }}
{{- if ne $was $replicas }}
{{- fail (printf "replicas is %s, but the volumes of %s were set up for %s. Set replicas=%s, or follow \"Change the number of nodes\" in docs/operate/kubernetes.md" $replicas $name $was $was) }}
{{- end }}
{{- end }}

{{- range $key, $service := dict "service" .Values.service "gateway.service" .Values.gateway.service }}
{{- if and $service.nodePort (eq $service.type "ClusterIP") }}
{{- fail (printf "%s.nodePort needs %s.type NodePort or LoadBalancer" $key $key) }}
{{- end }}
{{- end }}
{{- if and .Values.ingress.enabled (not .Values.gateway.enabled) }}
{{- fail "ingress.enabled needs gateway.enabled, because the Ingress routes to the gateway; enable both, or neither" }}
{{- end }}
{{- if and .Values.ingress.enabled (not .Values.ingress.host) }}
{{- fail "ingress.enabled needs ingress.host; set it to the gateway's public host name" }}
{{- end }}
{{- if and .Values.podMonitor.enabled (not .Values.podMonitor.tokenSecret) }}
{{- fail "podMonitor.enabled needs podMonitor.tokenSecret, because /metrics requires a token. See \"Monitor\" in docs/operate/kubernetes.md" }}
{{- end }}
{{- if and .Values.tls.existingSecret (or .Values.tls.extraNames .Values.tls.extraAddresses) }}
{{- fail "tls.extraNames and tls.extraAddresses apply only to the generated certificate; add them to the one in tls.existingSecret" }}
{{- end }}
{{- if and (eq (toString .Values.settings.tls_verify) "required") (or .Values.gateway.enabled .Values.definitions .Values.outboxes) }}
{{- fail "settings.tls_verify=required would lock out the gateway, the outbox relays and the definitions Job, which log in with tokens; use optional" }}
{{- end }}
{{- if and (eq (toString .Values.settings.cluster_relay) "false") (eq (toString .Values.settings.cluster_advertise) "none") }}
{{- fail "with settings.cluster_relay=false, clients must learn the pods' names; set settings.cluster_advertise to \"\"" }}
{{- end }}

{{- $login := .Values.serviceAccountLogin | default dict }}
{{- $providers := list }}
{{- range .Values.settings.oidc | default "" | toString | splitList ";" }}
{{- $providers = append $providers (regexFind "\\S+" .) }}
{{- end }}
{{- if and $login.enabled (has "k8s" $providers) }}
{{- fail "serviceAccountLogin adds the provider k8s, but settings.oidc already has one of that name; rename or remove that one" }}
{{- end }}
{{- if and $login.enabled (contains "HILLOCKD_OIDC" (toJson .Values.extraEnv)) }}
{{- fail "serviceAccountLogin sets HILLOCKD_OIDC itself; move your providers from extraEnv to settings.oidc" }}
{{- end }}
{{- $providers = $login.enabled | default false | ternary (append $providers "k8s") $providers }}
{{- $elsewhere := or .Values.extraEnvFrom (contains "HILLOCKD_OIDC" (toJson .Values.extraEnv)) }}
{{- range $principal := .Values.definitions.principals }}
{{- if and .tokenSecret .token_file }}
{{- fail (printf "principal %v has both tokenSecret and token_file; remove one of them" .name) }}
{{- end }}
{{- range .claims }}
{{- if not (or $elsewhere (has (splitList ":" . | first) $providers)) }}
{{- $remedy := hasPrefix "k8s:" . | ternary "set serviceAccountLogin.enabled" "add it to settings.oidc" }}
{{- fail (printf "the claim %q of principal %v names no provider that the brokers have; %s" . $principal.name $remedy) }}
{{- end }}
{{- end }}
{{- end }}

{{- range $key := list "node" "data" "listen" "user" "cluster" "cluster_listen" "cluster_key" "tls_cert" "tls_key" "tls_ca" "admin_token_file" }}
{{- if hasKey $.Values.settings $key }}
{{- fail (printf "settings.%s cannot be changed, because the chart sets it; remove it from your values" $key) }}
{{- end }}
{{- end }}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.checks") }}

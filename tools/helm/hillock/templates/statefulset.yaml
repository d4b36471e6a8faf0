{{/* The brokers and their disruption budget. Settings are variables of the pod, so that a change starts a rolling update. */}}

{{/*
Holds back the brokers of a cell that is the target of a move. move_namespace.sh restores the copy in this container, and then creates
the file. Every cell has it, so that the end of a move restarts no pod. It gets the S3 settings, because `recover` copies the blobs there.
*/}}
{{- define "hillock.awaitCopy" }}
name: await-copy
{{ include "hillock.container" . }}
command: [sh, -c, 'trap exit TERM; while [ "$TARGET" = {{ .Cell }} ] && [ ! -e /var/lib/hillock/start ]; do sleep 0.2; done']
env:
  - name: TARGET
    valueFrom: {configMapKeyRef: {name: {{ include "hillock.fullname" .Root }}-cells, key: to}}
  {{- range $key, $value := .Values.settings }}
  {{- if and (regexMatch "^blob_(backend|s3_)" $key) (not (kindIs "invalid" $value)) }}
  - {name: HILLOCKD_{{ upper $key }}, value: {{ include "hillock.literal" $value }}}
  {{- end }}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- include "hillock.present" (list 0 (dict "envFrom" .Values.extraEnvFrom "resources" .Values.resources)) }}
volumeMounts: {{ prepend .Values.extraVolumeMounts (dict "name" "data" "mountPath" "/var/lib/hillock") | toJson }}
{{- end }}

{{- define "hillock.brokers" }}
{{- $name := include "hillock.fullname" . }}
{{- $replicas := int .Values.replicas }}
{{- $selector := include "hillock.selector" (list . "broker") | fromYaml }}
{{- $address := .Values.listenAddress }}

{{- $settings := dict "data" "/var/lib/hillock/data" "admin_token_file" "/etc/hillock/admin/token" }}
{{- $_ := set $settings "listen" (printf "tls://%s:4334,http://%s:4337,unix:///run/hillock/socket" $address $address) }}
{{- $_ = merge $settings (dict "tls_cert" "/etc/hillock/tls/tls.crt" "tls_key" "/etc/hillock/tls/tls.key" "tls_ca" "/etc/hillock/tls/ca.crt") }}
{{- if gt $replicas 1 }}
{{- $members := list }}
{{- range until $replicas }}
{{- $members = append $members (printf "%s-%d=tls://%s-%d.%s:4335" $name . $name . (include "hillock.host" (list $ "-nodes"))) }}
{{- end }}
{{- $_ = merge $settings (dict "cluster" (join "," $members) "cluster_listen" (printf "tls://%s:4335" $address)) }}
{{- $_ = set $settings "cluster_key" "/etc/hillock/cluster/key" }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if and (not (kindIs "invalid" $value)) (or (gt $replicas 1) (not (hasPrefix "cluster_" $key))) }}
{{- $_ = set $settings $key $value }}
{{- end }}
{{- end }}

{{- /* Kubernetes fills in the API server's address, because its certificate may have no DNS name. IPv6 would lack the brackets. */}}
{{- $login := .Values.serviceAccountLogin | default dict }}
{{- $providers := "" }}
{{- if $login.enabled }}
{{- $api := eq $address "[::]" | ternary "kubernetes.default.svc" "$(KUBERNETES_SERVICE_HOST):$(KUBERNETES_SERVICE_PORT)" }}
{{- $issuer := $login.issuer | default (print "https://kubernetes.default.svc." .Values.clusterDomain) }}
{{- $providers = printf "k8s issuer=%s audience=hillock keys=https://%s/openid/v1/jwks" (replace "$" "$$" $issuer) $api }}
{{- $providers = print $providers " ca=/etc/hillock/kubernetes/ca.crt token_file=/etc/hillock/kubernetes/token" }}
{{- $providers = list $providers ($settings.oidc | default "" | toString | replace "$" "$$") | compact | join "; " }}
{{- $_ = unset $settings "oidc" }}
{{- end }}

{{- /*
A broker reads the map at its start. The annotation restarts a cell only if it gains or loses a namespace without a move: a move is in
the cell's log, and the rest of the map only names the owners in errors.
*/}}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- $first := .Values.initContainers | default list }}
{{- if .Cell }}
{{- $_ = set $settings "cell" .Cell }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $stamp := dig "spec" "template" "metadata" "annotations" "hillock/map" "" $installed }}
{{- range without (concat (keys .Map.wanted) (keys .Map.installed)) .Map.move.namespace .Map.begun.namespace }}
{{- $was := include "hillock.owner" (list $.Map.installed .) | eq $.Cell }}
{{- $stamp = include "hillock.owner" (list $.Map.wanted .) | eq $.Cell | eq $was | ternary $stamp "" }}
{{- end }}
{{- $_ = set $annotations "hillock/map" ($stamp | default (toJson .Map.wanted | sha256sum | trunc 16)) }}
{{- $first = append $first (include "hillock.awaitCopy" . | fromYaml) }}
{{- end }}

{{- $term := dict "topologyKey" .Values.antiAffinityTopologyKey "labelSelector" (dict "matchLabels" $selector) }}
{{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
{{- $affinity := deepCopy .Values.affinity }}
{{- if and (ne .Values.antiAffinity "none") (not $affinity.podAntiAffinity) }}
{{- $_ = set $affinity "podAntiAffinity" (eq .Values.antiAffinity "hard" | ternary $hard $soft) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "hillock.metadata" (list . "broker" "") | nindent 2 }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hillock.labels" (list . "broker" .Values.podLabels) | nindent 8 }}
      {{- include "hillock.present" (list 6 (dict "annotations" $annotations)) }}
    spec:
      {{- include "hillock.pod" . | nindent 6 }}
      {{- include "hillock.present" (list 6 (dict "affinity" $affinity)) }}
      {{- include "hillock.present" (list 6 (pick .Values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName")) }}
      {{- include "hillock.present" (list 6 (dict "initContainers" $first)) }}
      terminationGracePeriodSeconds: {{ .Values.maintenance | ternary 1 (int .Values.terminationGracePeriodSeconds) }}
      containers:
        - name: hillockd
          {{- include "hillock.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          command: [sleep, infinity]
          {{- else }}
          command: [hillockd]
          {{- range $probe, $path := dict "startupProbe" "/healthz" "livenessProbe" "/healthz" "readinessProbe" "/readyz" }}
          {{ $probe }}:
            httpGet: {path: {{ $path }}, port: metrics}
            {{- get $.Values $probe | toYaml | nindent 12 }}
          {{- end }}
          {{- end }}
          env:
            - {name: HILLOCK_URL, value: "unix:///run/hillock/socket"}
            - name: HILLOCKD_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range $key, $value := $settings }}
            - name: HILLOCKD_{{ upper $key }}
              value: {{ include "hillock.literal" $value }}
            {{- end }}
            {{- if .Cell }}
            - name: HILLOCKD_CELL_OWNERS
              valueFrom: {configMapKeyRef: {name: {{ include "hillock.fullname" .Root }}-cells, key: owners}}
            {{- end }}
            {{- with $providers }}
            - name: HILLOCKD_OIDC
              value: {{ toJson . }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- include "hillock.present" (list 10 (dict "envFrom" .Values.extraEnvFrom "resources" .Values.resources)) }}
          ports:
            - {name: tls, containerPort: 4334}
            - {name: cluster, containerPort: 4335}
            - {name: metrics, containerPort: 4337}
          # No subPath: Kubernetes would not update such a mount when a certificate is renewed.
          volumeMounts:
            - {name: data, mountPath: /var/lib/hillock}
            - {name: run, mountPath: /run/hillock}
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /etc/hillock/tls, readOnly: true}
            - {name: admin, mountPath: /etc/hillock/admin, readOnly: true}
            {{- if gt $replicas 1 }}
            - {name: cluster, mountPath: /etc/hillock/cluster, readOnly: true}
            {{- end }}
            {{- if $login.enabled }}
            - {name: kubernetes, mountPath: /etc/hillock/kubernetes, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        - {name: tmp, emptyDir: {}}
        - name: tls
          secret:
            secretName: {{ include "hillock.tlsSecret" . | quote }}
            defaultMode: 288 # 0440
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
        - name: admin
          secret:
            secretName: {{ include "hillock.tokenSecret" . | quote }}
            defaultMode: 288
            items: [{key: {{ quote .Values.adminToken.key }}, path: token}]
        {{- if gt $replicas 1 }}
        - name: cluster
          secret:
            secretName: {{ include "hillock.keySecret" . | quote }}
            defaultMode: 288
            items: [{key: {{ quote .Values.clusterKey.key }}, path: key}]
        {{- end }}
        {{- if $login.enabled }}
        - name: kubernetes
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Kubernetes refuses any change below, so nothing here may depend on a version. The label hillock/replicas uses that rule:
  # it stops a change of `replicas` even where the chart cannot look at the cluster.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- toYaml $selector | nindent 10 }}
          hillock/replicas: {{ quote $replicas }}
        {{- include "hillock.present" (list 8 (pick .Values.persistence "annotations")) }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
{{- if and .Values.podDisruptionBudget.enabled (gt $replicas 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "hillock.metadata" (list . "broker" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
{{- end }}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.brokers") }}

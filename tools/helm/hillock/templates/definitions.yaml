{{/* The definitions as a file, and the hook that applies it. */}}
{{- define "hillock.definitions" }}
{{- if and .Values.definitions (not .Values.maintenance) (not (.Map).move) }}
{{- $definitions := deepCopy .Values.definitions }}
{{- /* A cell gets the objects of its own namespaces, and all that belong to no namespace. */}}
{{- range $section, $objects := empty .Cell | ternary dict (pick $definitions "queues" "bindings" "subscriptions" "schedules") }}
{{- $own := list }}
{{- range $objects }}
{{- if include "hillock.owner" (list $.Map.owners (.vnet | default "default" | toString)) | eq $.Cell }}
{{- $own = append $own . }}
{{- end }}
{{- end }}
{{- $_ := set $definitions $section $own }}
{{- end }}
{{- /* A principal's tokenSecret becomes a token_file in the volume "tokens". */}}
{{- $tokens := list }}
{{- range $index, $principal := $definitions.principals }}
{{- if .tokenSecret }}
{{- $item := dict "key" (.tokenKey | default "token") "path" (toString $index) }}
{{- $tokens = append $tokens (dict "secret" (dict "name" .tokenSecret "items" (list $item))) }}
{{- $_ := set (unset (unset $principal "tokenSecret") "tokenKey") "token_file" (print "/etc/hillock/tokens/" $index) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "hillock.metadata" (list . "definitions" "-definitions") | nindent 2 }}
data:
  definitions.json: {{ toRawJson $definitions | toJson }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "hillock.metadata" (list . "definitions" "-definitions") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: {{ int .Values.apply.timeoutSeconds }}
  backoffLimit: 6
  # An invalid or refused file fails at once. Anything else, such as a leader change, is retried.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [1, 5]}
  template:
    metadata:
      labels: {{- include "hillock.labels" (list . "definitions") | nindent 8 }}
      {{- include "hillock.present" (list 6 (dict "annotations" .Values.apply.podAnnotations)) }}
    spec:
      restartPolicy: Never
      {{- include "hillock.pod" . | nindent 6 }}
      {{- include "hillock.present" (list 6 (pick .Values "nodeSelector" "tolerations")) }}
      containers:
        - name: apply
          {{- include "hillock.container" . | nindent 10 }}
          command: [hillock, apply]
          args:
            - --file=/etc/hillock/definitions/definitions.json
            - --timeout={{ int .Values.apply.timeoutSeconds }}s
            {{- if .Values.apply.prune }}
            - --prune
            {{- end }}
          env:
            {{- include "hillock.clientEnv" . | nindent 12 }}
            - {name: HILLOCK_TOKEN_FILE, value: /etc/hillock/admin/token}
          {{- include "hillock.present" (list 10 (pick .Values.apply "resources")) }}
          volumeMounts:
            - {name: ca, mountPath: /etc/hillock/ca, readOnly: true}
            - {name: admin, mountPath: /etc/hillock/admin, readOnly: true}
            - {name: definitions, mountPath: /etc/hillock/definitions, readOnly: true}
            {{- if $tokens }}
            - {name: tokens, mountPath: /etc/hillock/tokens, readOnly: true}
            {{- end }}
      volumes:
        {{- include "hillock.caVolume" . | nindent 8 }}
        - name: admin
          secret:
            secretName: {{ include "hillock.tokenSecret" . | quote }}
            defaultMode: 288
            items: [{key: {{ quote .Values.adminToken.key }}, path: token}]
        - name: definitions
          configMap: {name: {{ include "hillock.fullname" . }}-definitions}
        {{- with $tokens }}
        - name: tokens
          projected: {defaultMode: 288, sources: {{ toJson . }}}
        {{- end }}
{{- end }}
{{- end }}
{{- include "hillock.eachCell" (list . "hillock.definitions") }}

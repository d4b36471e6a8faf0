{{/* Refuses cells that collide, and a map that would separate a namespace from its data. It creates no object. */}}
{{- $map := include "hillock.map" . | fromJson }}
{{- $asked := .Values.move | default dict }}
{{- $script := "tools/helm/hillock/move_namespace.sh" }}
{{- $label := "use lower-case letters, digits and inner hyphens" }}

{{- range $cell, $_ := .Values.cells }}
{{- if not (regexMatch "^[a-z][a-z0-9]{0,19}$" $cell) }}
{{- fail (printf "the cell name %q is not valid; use up to 20 lower-case letters and digits, with a letter first" $cell) }}
{{- end }}
{{- if has $cell (list "backup" "definitions" "gateway" "nodes" "ns" "outbox") }}
{{- fail (printf "the cell name %q is part of the names of other objects; choose another" $cell) }}
{{- end }}
{{- end }}
{{- range $namespace, $_ := omit $map.wanted "*" }}
{{- $service := include "hillock.namespaceHosts" (list $ $namespace) | splitList " " | first }}
{{- if not (and (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $namespace) (le (len $service) 63)) }}
{{- fail (printf "the namespace %q cannot have the Service %s, which is no DNS label; %s, up to 63 in all, or leave it to the cell that has \"*\"" $namespace $service $label) }}
{{- end }}
{{- end }}
{{- if and .Values.cells (not $map.wanted) }}
{{- fail "no cell has a namespace; list each namespace in cells.NAME.namespaces" }}
{{- end }}

{{- if .Values.cells }}
{{- range $section := list "queues" "bindings" "subscriptions" "schedules" "outboxes" }}
{{- range eq $section "outboxes" | ternary $.Values.outboxes (get $.Values.definitions $section) | default list }}
{{- $namespace := .vnet | default "default" | toString }}
{{- if not (include "hillock.owner" (list $map.wanted $namespace)) }}
{{- fail (printf "an entry of %s is in the namespace %q, which no cell has; list it in cells.NAME.namespaces" $section $namespace) }}
{{- end }}
{{- end }}
{{- end }}

{{- $taken := dict }}
{{- $stores := dict }}
{{- range $cell := include "hillock.cellSummaries" . | fromJsonArray }}
{{- range $key := list "cell" "cell_owners" }}
{{- if hasKey $cell.settings $key }}
{{- fail (printf "settings.%s cannot be changed, because the chart sets it from `cells`; remove it from your values" $key) }}
{{- end }}
{{- end }}
{{- if ne (toString .settings.cluster_advertise) "none" }}
{{- fail (printf "the cell %s needs settings.cluster_advertise=none, or clients would keep its pods' names after a move" .cell) }}
{{- end }}
{{- if ne (int .service.port) (int $.Values.service.port) }}
{{- fail (printf "cells.%s.service.port cannot differ from service.port, because a client keeps its URL after a move" .cell) }}
{{- end }}
{{- $own := list }}
{{- range list .service.nodePort (and .gateway.enabled .gateway.service.nodePort) | compact }}
{{- $own = append $own (printf "nodePort %d" (int .)) }}
{{- end }}
{{- if .ingress.enabled }}
{{- $own = append $own (printf "ingress.host and ingress.path (%s%s)" .ingress.host (.ingress.path | default "/" | trimSuffix "/")) }}
{{- end }}
{{- $_ := set $stores .cell (pick .settings "blob_backend" "blob_s3_endpoint" "blob_s3_bucket" "blob_s3_prefix") }}
{{- range $own }}
{{- if hasKey $taken . }}
{{- fail (printf "the cells %s and %s have the same %s; give each its own under cells.NAME" (get $taken .) $cell.cell .) }}
{{- end }}
{{- $_ := set $taken . $cell.cell }}
{{- end }}
{{- end }}
{{- if and $map.move (hasKey $stores $map.move.from) (not (deepEqual (get $stores $map.move.from) (get $stores $map.move.to))) }}
{{- fail (printf "the new cell %s needs the blob_backend, and the S3 endpoint, bucket and prefix, of the cell %s" $map.move.to $map.move.from) }}
{{- end }}
{{- end }}

{{- /* The rest compares the values with the installed release. */}}
{{- $arrived := "" }}
{{- with $map.begun }}
{{- $cell := eq (toString $asked.step) "cancel" | ternary .from .to }}
{{- if ne (toString $asked.namespace) .namespace }}
{{- fail (printf "the move of the namespace %q from the cell %s to %s is not finished; run %s again, or with --cancel" .namespace .from .to $script) }}
{{- end }}
{{- if ne (get $map.wanted .namespace) $cell }}
{{- fail (printf "to %s the move of the namespace %q, list it in the cell %s" (eq $cell .to | ternary "finish" "cancel") .namespace $cell) }}
{{- end }}
{{- if and (eq $asked.step "cancel") (hasKey $.Values.cells .to) }}
{{- fail (printf "to cancel the move of the namespace %q, remove the cell %s" .namespace .to) }}
{{- end }}
{{- $arrived = eq $asked.step "done" | ternary .namespace "" }}
{{- else }}
{{- if and $asked.namespace (eq $asked.step "copy") (not (hasKey $map.wanted $asked.namespace)) }}
{{- fail (printf "no cell lists the namespace %q; to move it, list it in a new cell" $asked.namespace) }}
{{- end }}
{{- with $map.move }}
{{- if not (hasKey $map.installed .namespace) }}
{{- fail (printf "the namespace %q has no Service yet; list it in the cell %s, upgrade, and point its clients at that Service before you move it" .namespace .from) }}
{{- end }}
{{- $claim := printf "data-%s-0" (include "hillock.cellName" (list $ .to)) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "a namespace can move only to a new cell, but the cell %s already has the volume %s; choose another name. If helm rollback has removed that cell, its volumes may have the only copy of a namespace: keep them, and roll back to the revision that ended its move" .to $claim) }}
{{- end }}
{{- end }}
{{- end }}
{{- with $map.move }}
{{- if not (hasKey $.Values.cells .from) }}
{{- fail (printf "the namespace %q is copied from the cell %s; keep that cell until the move is done" .namespace .from) }}
{{- end }}
{{- if ne (len (get $.Values.cells .to).namespaces) 1 }}
{{- fail (printf "the new cell %s must list only the namespace %q; add others after the move" .to .namespace) }}
{{- end }}
{{- end }}

{{- range $namespace := concat (keys $map.installed) (keys $map.owners) | uniq | sortAlpha }}
{{- $was := include "hillock.owner" (list $map.installed $namespace) }}
{{- $now := include "hillock.owner" (list $map.owners $namespace) }}
{{- if and $was (ne $was $now) (ne $namespace $arrived) (not (has $namespace ($.Values.abandonNamespaces | default list))) }}
{{- $what := eq $namespace "*" | ternary "the namespaces that are not listed (\"*\") have their" (printf "the namespace %q has its" $namespace) }}
{{- $change := empty $now | ternary "no cell would serve it" (printf "the cell %s would start without it" $now) }}
{{- $remedy := printf "Keep %q in that cell, or move a namespace with %s" $namespace $script }}
{{- fail (printf "%s data in the cell %s, and %s. %s. If there is no data that you need, add %q to abandonNamespaces for one upgrade" $what $was $change $remedy $namespace) }}
{{- end }}
{{- end }}

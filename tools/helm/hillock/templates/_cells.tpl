{{/* Cells: which one owns a namespace, and how the templates of one cluster are rendered for each of them. */}}

{{/* The prefix of a cell's names. The cell "main" has the names of a release without cells. Takes (list ROOT CELL). */}}
{{- define "hillock.cellName" -}}
{{- $name := include "hillock.fullname" (first .) -}}
{{- $own := dict "Values" (dict "fullnameOverride" (printf "%s-%s" $name (last .))) "Release" (first .).Release -}}
{{- eq (last .) "main" | ternary $name (include "hillock.fullname" $own) -}}
{{- end }}

{{/* All four DNS names of a namespace's Service, separated by spaces, the shortest first. Takes (list ROOT NAMESPACE). */}}
{{- define "hillock.namespaceHosts" -}}
{{- include "hillock.hosts" (list (first .) (print "-ns-" (last .))) -}}
{{- end }}

{{/* The cell that owns a namespace, or "". Takes (list OWNERS NAMESPACE). */}}
{{- define "hillock.owner" -}}
{{- get (first .) (last .) | default (get (first .) "*") -}}
{{- end }}

{{/*
The maps from namespace to cell, and the move, as JSON. Takes the root.
  wanted     what the values say
  installed  what the release has now. A release that was installed without cells is the cell "main", which owns "*".
  owners     what the brokers are told: `wanted`, but a namespace stays with its old cell until its move is done
  routes     where the Services point: `owners`, but at the new cell from the step "switch" on
  begun      the unfinished move of the installed release
  move       the unfinished move after this upgrade. Only tools/helm/hillock/move_namespace.sh begins and ends one.
*/}}
{{- define "hillock.map" -}}
{{- $name := include "hillock.fullname" . }}
{{- $wanted := dict }}
{{- range $cell, $values := .Values.cells }}
{{- range $values.namespaces }}
{{- if hasKey $wanted . }}
{{- fail (printf "the namespace %q is listed in the cell %s and again in the cell %s; list it once" . (get $wanted .) $cell) }}
{{- end }}
{{- $_ := set $wanted . $cell }}
{{- end }}
{{- end }}

{{- $record := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-cells")).data | default dict }}
{{- $installed := dict }}
{{- range $record.owners | default "" | splitList "," | compact }}
{{- $_ := set $installed (splitList "=" . | first) (splitList "=" . | last) }}
{{- end }}
{{- if and .Values.cells (not $record) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
{{- $installed = dict "*" "main" }}
{{- end }}

{{- $begun := $record.namespace | empty | ternary dict (pick $record "namespace" "from" "to" "step") }}
{{- $asked := .Values.move | default dict }}
{{- $namespace := $asked.namespace | default "" }}
{{- $from := include "hillock.owner" (list $installed $namespace) }}
{{- $to := get $wanted $namespace }}
{{- $move := dict }}
{{- $owners := deepCopy $wanted }}
{{- $routes := deepCopy $wanted }}
{{- if and (has $asked.step (list "copy" "switch")) $from $to (ne $from $to) }}
{{- $step := eq (get $begun "step") "switch" | ternary "switch" $asked.step }}
{{- $move = dict "namespace" $namespace "from" $from "to" $to "step" $step }}
{{- $_ := set $owners $namespace $from }}
{{- $_ = set $routes $namespace (eq $step "switch" | ternary $to $from) }}
{{- end }}
{{- dict "wanted" $wanted "installed" $installed "owners" $owners "routes" $routes "begun" $begun "move" $move | toJson }}
{{- end }}

{{/*
Renders a template once for each cell, or once with the root if there are no cells. Takes (list ROOT TEMPLATE).
A cell's context is like the root, with the cell's values merged in. It also has Root, Cell (its name) and Map (see above).
*/}}
{{- define "hillock.eachCell" }}
{{- $root := first . }}
{{- $template := last . }}
{{- if not $root.Values.cells }}
{{- include $template $root }}
{{- else }}
{{- $map := include "hillock.map" $root | fromJson }}
{{- range $cell, $own := $root.Values.cells }}
{{- $name := include "hillock.cellName" (list $root $cell) }}
{{- $values := mergeOverwrite (omit $root.Values "cells" | deepCopy) (deepCopy $own) (dict "fullnameOverride" $name) }}
{{- $_ := set $values.commonLabels "hillock/cell" $cell }}
{{- $context := dict "Values" $values "Release" $root.Release "Chart" $root.Chart "Root" $root "Cell" $cell "Map" $map }}
{{- /* Selectors cannot change, so that of "main" has no cell in it. The other cells need another instance to stay out of it. */}}
{{- $_ = set $context "Instance" (eq $cell "main" | ternary $root.Release.Name $name) }}
{{- with include $template $context | trim }}
{{- hasPrefix "---" . | ternary "\n" "\n---\n" }}{{ . }}
{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* What the templates of the whole release need to know of a cell, as JSON. For "hillock.eachCell". */}}
{{- define "hillock.cellSummary" }}
{{- $values := pick .Values "replicas" "settings" "service" "gateway" "ingress" }}
{{- merge (dict "cell" .Cell) $values | toJson }}
{{- end }}

{{/* The summaries of all cells, as a JSON list. Takes the root. */}}
{{- define "hillock.cellSummaries" -}}
[{{ include "hillock.eachCell" (list . "hillock.cellSummary") | splitList "\n---\n" | compact | join "," }}]
{{- end }}

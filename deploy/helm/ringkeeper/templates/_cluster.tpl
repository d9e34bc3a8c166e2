{{- /* What the cluster already has of this release. Tools that only render the chart, such as `helm template` and Argo CD,
see nothing. */}}

{{- /* Non-empty if Helm can query the cluster: only then is even an empty list an object. */}}
{{- define "ringkeeper.connected" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}yes{{ end -}}
{{- end -}}

{{- /* The server IDs in a range such as `1-3`, as a JSON array of strings. */}}
{{- define "ringkeeper.range" -}}
{{- $ends := splitList "-" . -}}
{{- untilStep (first $ends | int) (last $ends | add1 | int) 1 | toStrings | toJson -}}
{{- end -}}

{{- /* The range of server IDs that the values specify. */}}
{{- define "ringkeeper.wanted" -}}
{{ .Values.minServerId }}-{{ add .Values.minServerId .Values.replicaCount -1 }}
{{- end -}}

{{- /* The running ensemble as JSON, or an empty object. It also runs while its StatefulSet is deleted with --cascade=orphan.
  labels    the selector of the StatefulSet, or else the labels of a pod
  pods      the IDs of the pods
  members   the IDs that the last revision has as members; `kubectl scale` does not change them
  reconfig  whether the last revision has reconfigEnabled */}}
{{- define "ringkeeper.running" -}}
{{- $name := include "ringkeeper.fullname" . -}}
{{- $found := dict -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $first := dig "spec" "ordinals" "start" 0 . | int -}}
{{- $found = dict "labels" .spec.selector.matchLabels "pods" (untilStep $first (add $first .spec.replicas | int) 1 | toStrings) -}}
{{- else -}}
{{- if and .Release.IsUpgrade (include "ringkeeper.connected" .) -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
{{- $id := trimPrefix (printf "%s-" $name) .metadata.name -}}
{{- $labels := .metadata.labels | default dict -}}
{{- if and (regexMatch "^[0-9]+$" $id) (eq (get $labels "app.kubernetes.io/component") "server") (not .metadata.deletionTimestamp) -}}
{{- $found = dict "labels" $labels "pods" (append ($found.pods | default list) $id) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $found -}}
{{- $file := dig "data" "zoo.cfg" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) -}}
{{- $members := list -}}
{{- range regexFindAll "(?m)^server\\.[0-9]+" $file -1 }}{{ $members = append $members (trimPrefix "server." .) }}{{ end -}}
{{- if and (not $members) $found.labels.servers -}}
{{- $members = include "ringkeeper.range" $found.labels.servers | fromJsonArray -}}
{{- end -}}
{{- $_ := set $found "members" ($members | default $found.pods) -}}
{{- $_ := set $found "reconfig" (regexMatch "(?mi)^reconfigEnabled=true$" $file) -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{- /* The IDs of the servers whose data volumes a new installation finds, as a JSON array. Empty with ensemble.bootstrap,
which starts a new ensemble on purpose. */}}
{{- define "ringkeeper.oldVolumes" -}}
{{- $ids := list -}}
{{- $bootstrap := eq (index .Values.config "ensemble.bootstrap" | toString | lower) "true" -}}
{{- $claims := and .Values.persistence.enabled (not .Values.persistence.existingClaim) -}}
{{- if and $claims (not $bootstrap) (include "ringkeeper.connected" .) (not (include "ringkeeper.running" . | fromJson)) -}}
{{- $prefix := printf "ringkeeper-data-%s-" (include "ringkeeper.fullname" .) -}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items -}}
{{- $id := trimPrefix $prefix .metadata.name -}}
{{- if and (hasPrefix $prefix .metadata.name) (regexMatch "^[0-9]+$" $id) (not .metadata.deletionTimestamp) -}}
{{- $ids = append $ids $id -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $ids -}}
{{- end -}}

{{- /* Non-empty if a new installation finds volumes whose members may be other servers than its own. The volumes hold the
membership, so only the running ensemble can show whether it matches the pods. Their names do not: removed servers keep
their volumes, and those of members can be lost. */}}
{{- define "ringkeeper.otherVolumes" -}}
{{- $wanted := include "ringkeeper.range" (include "ringkeeper.wanted" .) | fromJsonArray -}}
{{- with include "ringkeeper.oldVolumes" . | fromJsonArray -}}
{{- $unconfirmed := ne (include "ringkeeper.recorded" $) (include "ringkeeper.wanted" $) -}}
{{- if or $unconfirmed (ne (sortAlpha . | toJson) (sortAlpha $wanted | toJson)) }}yes{{ end -}}
{{- end -}}
{{- end -}}

{{- /* The range of server IDs of the last successful installation, upgrade or rollback, also after an uninstall. */}}
{{- define "ringkeeper.recorded" -}}
{{- dig "data" "servers" "" (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" (include "ringkeeper.fullname" .))) -}}
{{- end -}}

{{- /* Checks of an installation or upgrade against the cluster. They fail before Helm changes anything. */}}

{{- /* Fails if the values would separate the members of a running ensemble from its pods. Returns the value of the pods'
label `servers`. */}}
{{- define "ringkeeper.guardMembers" -}}
{{- $reconfig := include "ringkeeper.reconfig" . -}}
{{- $servers := include "ringkeeper.wanted" . -}}
{{- with include "ringkeeper.running" . | fromJson -}}
{{- $label := .labels.servers | default "" -}}
{{- $name := get .labels "app.kubernetes.io/name" -}}
{{- $members := printf "%s-%s" (first .members) (last .members) -}}
{{- if not (or $label (eq (get .labels "app.kubernetes.io/component") "server")) -}}
{{- fail (printf "\n\nStatefulSet %s already exists and was not created by this chart. Uninstall its release, or install under another name. To import ZooKeeper's data, see docs/reference/helm-chart.md#bootstrapping-from-existing-data.\n" (include "ringkeeper.fullname" $)) -}}
{{- else if and $name (ne $name (get (include "ringkeeper.selector" $ | fromYaml) "app.kubernetes.io/name" | toString)) -}}
{{- /* Kubernetes would reject the StatefulSet, but only after Helm has changed the Services. */}}
{{- fail (printf "\n\nnameOverride: cannot be changed, because the Services select the running pods by the name %s. See docs/reference/helm-chart.md#reinstall.\n" $name) -}}
{{- else if and $reconfig (or (not $label) .reconfig) -}}
{{- $kept := false -}}
{{- $old := .members -}}
{{- range include "ringkeeper.range" $servers | fromJsonArray }}{{ $kept = or $kept (has . $old) }}{{ end -}}
{{- if and $old (not $kept) -}}
{{- fail (printf "\n\nminServerId: this ensemble has servers %s, but the values specify %s, which would start without its data. Keep at least one server in each upgrade.\n" $members $servers) -}}
{{- end -}}
{{- else if or (not $label) (and .reconfig (ne $members $label)) -}}
{{- fail "\n\nconfig.reconfigEnabled: cannot be disabled once enabled, because the configuration files no longer define the membership.\n" -}}
{{- else if ne $label $servers -}}
{{- $remedy := eq $reconfig "yes" | ternary "First set config.reconfigEnabled=true with the current servers, then resize in a second upgrade." "Changing the membership requires config.reconfigEnabled=true; see docs/guides/kubernetes.md#resizing-the-ensemble." -}}
{{- fail (printf "\n\nreplicaCount, minServerId: this ensemble has servers %s, but the values specify %s. %s\n" $label $servers $remedy) -}}
{{- end -}}
{{- /* Selectors are immutable, so this stays as it was before reconfigEnabled was set. */}}
{{- $label -}}
{{- else -}}
{{- if not $reconfig }}{{ $servers }}{{ end -}}
{{- end -}}
{{- end -}}

{{- /* Fails if a new installation would start another set of servers on the volumes of an ensemble, unless the hook job can
change the membership. That needs a quorum of the old members. */}}
{{- define "ringkeeper.guardReinstall" -}}
{{- $volumes := include "ringkeeper.oldVolumes" . | fromJsonArray -}}
{{- $servers := include "ringkeeper.wanted" . -}}
{{- $recorded := and $volumes (include "ringkeeper.recorded" .) -}}
{{- if and $recorded (ne $recorded $servers) -}}
{{- $wanted := include "ringkeeper.range" $servers | fromJsonArray -}}
{{- $members := include "ringkeeper.range" $recorded | fromJsonArray -}}
{{- $kept := 0 -}}
{{- range $members }}{{ if and (has . $volumes) (has . $wanted) }}{{ $kept = add1 $kept }}{{ end }}{{ end -}}
{{- $replicated := dig "data" "reconfigEnabled" "" (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" (include "ringkeeper.fullname" .))) -}}
{{- if not (and (include "ringkeeper.reconfig" .) (eq $replicated "true") (gt (mul $kept 2) (len $members))) -}}
{{- fail (printf "\n\nreplicaCount, minServerId: the existing volumes belong to an ensemble of the servers %s, but the values specify %s. Install with replicaCount=%d and minServerId=%s, and then resize; see docs/reference/helm-chart.md#reinstall.\n" $recorded $servers (len $members) (first $members)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Fails if the set of volumes changes. Kubernetes would reject the StatefulSet, but only after Helm has changed zoo.cfg,
which the next pod to restart would read. Arguments: a list of the root context and the names of the volume claim templates. */}}
{{- define "ringkeeper.guardVolumes" -}}
{{- $root := index . 0 -}}
{{- $wanted := index . 1 | sortAlpha -}}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace (include "ringkeeper.fullname" $root) -}}
{{- if and $set (include "ringkeeper.connected" $root) -}}
{{- $present := list -}}
{{- range $set.spec.volumeClaimTemplates }}{{ $present = append $present .metadata.name }}{{ end -}}
{{- if ne (sortAlpha $present | toJson) (toJson $wanted) -}}
{{- fail (printf "\n\ndataLogDir, persistence: the servers have the volumes %v, but the values specify %v. Volumes cannot be added or removed after the installation.\n" $present $wanted) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Fails if a rolling restart would lose the quorum. Kubernetes restarts pods from the highest ordinal down, ignores the
PodDisruptionBudget, and waits only for the pods above the one that it restarts. So a pod that is down counts only if a
ready one is above it. Arguments: a list of the root context and the checksum of the pod template. */}}
{{- define "ringkeeper.guardRestarts" -}}
{{- $root := index . 0 -}}
{{- $name := include "ringkeeper.fullname" $root -}}
{{- $running := include "ringkeeper.running" $root | fromJson -}}
{{- if and $running (include "ringkeeper.rolling" $root) (include "ringkeeper.connected" $root) -}}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- $changed := ne (dig "metadata" "annotations" "checksum/pods" "" $set) (index . 1) -}}
{{- $strategy := dig "spec" "updateStrategy" dict $set -}}
{{- $partition := dig "rollingUpdate" "partition" 0 $strategy | int -}}
{{- $released := or (eq (get $strategy "type") "OnDelete") (gt $partition (include "ringkeeper.partition" $root | int)) -}}
{{- $resumed := and $released (lt (dig "status" "updatedReplicas" 0 $set | int) (len $running.pods)) -}}
{{- if or $changed $resumed -}}
{{- $voters := $running.members -}}
{{- with include "ringkeeper.recorded" $root -}}
{{- /* The last revision's servers do not vote yet if its hook job has not added them. */}}
{{- $recorded := include "ringkeeper.range" . | fromJsonArray -}}
{{- if lt (len $recorded) (len $voters) }}{{ $voters = $recorded }}{{ end -}}
{{- end -}}
{{- $count := 0 }}{{ $started := false }}{{ $ready := false }}{{ $pending := list }}{{ $down := list -}}
{{- range include "ringkeeper.range" (include "ringkeeper.wanted" $root) | fromJsonArray -}}
{{- if has . $voters -}}
{{- $count = add1 $count -}}
{{- $pod := lookup "v1" "Pod" $root.Release.Namespace (printf "%s-%s" $name .) -}}
{{- $started = or $started (eq (dig "status" "phase" "" $pod) "Running") -}}
{{- $pending = append $pending (printf "%s-%s" $name .) -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
{{- $down = concat $down (initial $pending) }}{{ $pending = list }}{{ $ready = true -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $advice := "See docs/reference/helm-chart.md#while-a-server-is-down." -}}
{{- if and $down (ge (len $down) (div (sub $count 1) 2)) -}}
{{- fail (printf "\n\nThis upgrade restarts the servers, which would lose the quorum, because these pods are not ready: %s. Wait for them, or repair them first. If this upgrade is the repair, add --set updateStrategy.type=OnDelete and delete the pods yourself. %s\n" (join ", " $down) $advice) -}}
{{- else if and $started (not $ready) (gt $count 1) (not $root.Values.persistence.enabled) -}}
{{- fail (printf "\n\nThis upgrade restarts the servers, which could delete the last copy of the data: no pod is ready, and persistence.enabled is false. Add --set updateStrategy.type=OnDelete and delete the pods yourself. %s\n" $advice) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- /* Fails if the servers would not start with the passwords in their Secret. A Secret that does not exist yet, or that
the release or a controller manages, may change with this upgrade. */}}
{{- define "ringkeeper.guardPasswords" -}}
{{- range $side, $key := dict "client" "server-password" "quorum" "quorum-server-password" -}}
{{- $auth := index $.Values.auth $side -}}
{{- if and $auth.enabled (include "ringkeeper.connected" $) -}}
{{- with lookup "v1" "Secret" $.Release.Namespace (tpl $auth.existingSecret $) -}}
{{- $users := regexFindAll "[^,; ]+" $auth.serverUsers -1 | len -}}
{{- $passwords := regexFindAll "[^,; ]+" (dig "data" $key "" . | b64dec | trim) -1 | len -}}
{{- $managed := or .metadata.ownerReferences (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name) -}}
{{- if and (ne $users $passwords) (not $managed) -}}
{{- fail (printf "\n\nauth.%s: serverUsers lists %d users, but the key %s of Secret %s has %d passwords. Give one password per user, separated by commas. A password cannot contain a comma, a semicolon or a space.\n" $side $users $key .metadata.name $passwords) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

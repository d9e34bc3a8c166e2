{{- include "ringkeeper.refuse" . }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $label := include "ringkeeper.guardMembers" . }}
{{- $pod := include "ringkeeper.server" . }}
{{- $claims := dict }}
{{- if and .Values.persistence.enabled (not .Values.persistence.existingClaim) }}
{{- range $volume, $claim := include "ringkeeper.claims" . | fromYaml }}
{{- if not $claim.existingClaim }}{{ $_ := set $claims $volume $claim }}{{ end }}
{{- end }}
{{- end }}
{{- $checksum := include "ringkeeper.checksum" . }}
{{- include "ringkeeper.guardReinstall" . }}
{{- include "ringkeeper.guardVolumes" (list . (keys $claims)) }}
{{- include "ringkeeper.guardPasswords" . }}
{{- include "ringkeeper.guardRestarts" (list . $checksum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ringkeeper.metadata" (list . "" (dict "checksum/pods" $checksum) nil) | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicaCount }}
  # Pod ordinals are the server IDs.
  ordinals:
    start: {{ .Values.minServerId }}
  # All servers must be running to bootstrap the ensemble, so start them in parallel. A rolling update still replaces
  # one pod at a time, from the highest ordinal to the lowest, and waits until each has caught up and is ready.
  # It does not wait for a lower pod that is down, so the chart checks that before an upgrade.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- /* Older charts use a string here. */}}
    {{- if kindIs "string" .Values.updateStrategy }}
    type: {{ .Values.updateStrategy }}
    {{- else }}
    {{- toYaml .Values.updateStrategy | nindent 4 }}
    {{- end }}
  # Wait after a pod becomes ready before stopping the next one.
  minReadySeconds: 10
  # Keep the volumes when the StatefulSet is deleted or scaled down. They can only be deleted manually.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "ringkeeper.servers" . | nindent 6 }}
      {{- with $label }}
      # Selectors are immutable, so this label makes Kubernetes reject a membership change of a running ensemble. Such a
      # change could cause split brain: two disjoint majorities could both accept writes.
      servers: {{ . | quote }}
      {{- end }}
  template:
    {{- $pod | nindent 4 }}
  {{- with $claims }}
  volumeClaimTemplates:
    {{- range $volume, $claim := . }}
    - metadata:
        name: {{ $volume }}
        {{- range $field := list "annotations" "labels" }}
        {{- with index $.Values.persistence $field }}
        {{ $field }}:
          {{- include "ringkeeper.given" (list $ .) | nindent 10 }}
        {{- end }}
        {{- end }}
      spec:
        {{- include "ringkeeper.claim" (list $ $claim) | nindent 8 }}
    {{- end }}
  {{- end }}

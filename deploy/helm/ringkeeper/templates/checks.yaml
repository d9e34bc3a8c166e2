{{- /* Hooks for what _guards.tpl cannot check. They are left out where the chart is only rendered: `kubectl apply` would
run them as ordinary jobs. */}}
{{- if include "ringkeeper.connected" . }}
{{- $reconfig := include "ringkeeper.reconfig" . }}
{{- /* A rollback applies a stored revision without rendering it. Its timeout outlasts the DNS cache, which can hide a pod
that has just restarted. */}}
{{- $checks := list (dict "hook" "pre-rollback" "function" "before_rollback" "timeout" 35) }}
{{- if and (not $reconfig) (include "ringkeeper.otherVolumes" .) }}
{{- $hook := .Release.IsInstall | ternary "post-install" "post-upgrade" }}
{{- $checks = append $checks (dict "hook" $hook "function" "after_install" "timeout" 120) }}
{{- else if and (not $reconfig) .Values.persistence.enabled (include "ringkeeper.running" . | fromJson) (not (include "ringkeeper.recorded" .)) }}
{{- /* There is no record if the installation failed its check. */}}
{{- $checks = append $checks (dict "hook" "pre-upgrade" "function" "before_upgrade" "timeout" 0) }}
{{- end }}
{{- range $checks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $annotations := dict "helm.sh/hook" .hook "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- include "ringkeeper.metadata" (list $ "-check" $annotations nil) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    {{- include "ringkeeper.hookPod" (list $ "check") | nindent 4 }}
          args:
            - |
              {{- $.Files.Get "scripts/admin.sh" | nindent 14 }}
              {{- $.Files.Get "scripts/voters.sh" | nindent 14 }}
              {{- $.Files.Get "scripts/check.sh" | nindent 14 }}
          env:
            {{- include "ringkeeper.votersEnv" $ | nindent 12 }}
            - {name: CHECK, value: {{ .function }}}
            - {name: IDS, value: {{ include "ringkeeper.numbers" $ | trim | quote }}}
            - {name: RECONFIG, value: {{ $reconfig | quote }}}
            - {name: ROLLING, value: {{ include "ringkeeper.rolling" $ | quote }}}
            - {name: ROLLOUT, value: {{ include "ringkeeper.rollout" $ | quote }}}
            - name: RUNNING_ROLLOUT
              valueFrom:
                configMapKeyRef: {name: {{ include "ringkeeper.fullname" $ }}, key: rollout, optional: true}
            - {name: TIMEOUT, value: {{ .timeout | quote }}}
      {{- include "ringkeeper.hookSecrets" (list $ false) | nindent 6 }}
{{- end }}
{{- if .Values.persistence.enabled }}
---
# Records the members for a reinstall. Helm writes this hook after the membership has changed, and keeps it, like the
# volumes, when the release is uninstalled.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $annotations := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-weight" "1" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "ringkeeper.metadata" (list . "-members" $annotations nil) | nindent 2 }}
data:
  servers: {{ include "ringkeeper.wanted" . | quote }}
  reconfigEnabled: {{ eq $reconfig "yes" | quote }}
{{- end }}
{{- end }}

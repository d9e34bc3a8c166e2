{{- /* Parts that the jobs share. */}}

{{- /* A container's resources: those from the values, or else defaults that a ResourceQuota admits if it admits the servers.
Arguments: a list of the root context, the values' resources, and the memory limit. */}}
{{- define "ringkeeper.resources" -}}
{{- $given := index . 1 | default dict -}}
resources:
{{- if or $given.requests $given.limits }}
  {{- toYaml $given | nindent 2 }}
{{- else }}
  {{- $requests := dict "cpu" "10m" "memory" "64Mi" }}
  {{- $limits := dict }}
  {{- with index . 2 }}{{ $_ := set $limits "memory" . }}{{ end }}
  {{- if ((index . 0).Values.resources.limits | default dict).cpu }}{{ $_ := set $limits "cpu" "500m" }}{{ end }}
  {{- dict "requests" $requests "limits" $limits | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* The pod template of a hook job, up to the fields of its container. Arguments: a list of the root context and the
container's name. */}}
{{- define "ringkeeper.hookPod" -}}
{{- $root := index . 0 -}}
metadata:
  labels:
    {{- include "ringkeeper.selector" $root | nindent 4 }}
    app.kubernetes.io/component: members
    {{ include "ringkeeper.fullname" $root }}-client: "true"
spec:
  {{- include "ringkeeper.pod" $root | nindent 2 }}
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
    - name: {{ index . 1 }}
      {{- include "ringkeeper.container" $root | nindent 6 }}
      {{- include "ringkeeper.resources" (list $root ($root.Values.hooks | default dict).resources "128Mi") | nindent 6 }}
      command: [bash, -c]
{{- end -}}

{{- /* The environment of scripts/voters.sh. */}}
{{- define "ringkeeper.votersEnv" -}}
{{- $settings := include "ringkeeper.settings" . | fromYaml -}}
- name: ADMINS
  value: >-
    {{- range splitList " " (include "ringkeeper.numbers" . | trim) }}
    {{ include "ringkeeper.host" (list $ .) }}:{{ index $settings "admin.serverPort" }}
    {{- end }}
- name: COMMANDS
  value: {{ index $settings "admin.commandURL" | default "/commands" | trimSuffix "/" | quote }}
- name: PODS
  value: {{ include "ringkeeper.host" (list . "*") }}:*
{{- end -}}

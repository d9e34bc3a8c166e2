{{- /* The name of the ensemble, its Services and its pods. A release name that contains "zookeeper" is used unchanged, so that
client addresses stay the same. The CronJob's name adds `-backup` and is limited to 52 characters. */}}
{{- define "ringkeeper.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 45 | trimSuffix "-" -}}
{{- else if or (contains $name .Release.Name) (contains "zookeeper" .Release.Name) -}}
{{- .Release.Name | trunc 45 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 45 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "ringkeeper.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- /* Selects server pods, but not backup pods. */}}
{{- define "ringkeeper.servers" -}}
{{ include "ringkeeper.selector" . }}
app.kubernetes.io/component: server
{{- end -}}

{{- /* An object's `metadata`. Arguments: a list of the root context, the name suffix, annotations and additional labels. */}}
{{- define "ringkeeper.metadata" -}}
{{- $root := index . 0 -}}
{{- $annotations := merge (dict) (index . 2 | default dict) ($root.Values.commonAnnotations | default dict) -}}
{{- $labels := merge (dict) (index . 3 | default dict) ($root.Values.commonLabels | default dict) -}}
name: {{ include "ringkeeper.fullname" $root }}{{ index . 1 }}
labels:
  {{- include "ringkeeper.selector" $root | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
  helm.sh/chart: {{ $root.Chart.Name }}-{{ $root.Chart.Version | replace "+" "_" }}
  {{- with $labels }}
  {{- include "ringkeeper.given" (list $root .) | nindent 2 }}
  {{- end }}
{{- with $annotations }}
annotations:
  {{- include "ringkeeper.given" (list $root .) | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* Renders a value as YAML and expands templates in it, such as `{{ .Release.Name }}`, as other charts do. */}}
{{- define "ringkeeper.given" -}}
{{- tpl (toYaml (index . 1)) (index . 0) -}}
{{- end -}}

{{- /* The image to run. A ZooKeeper image or version tag comes from the values of another chart, and is replaced. */}}
{{- define "ringkeeper.image" -}}
{{- $image := .Values.image -}}
{{- $registry := (.Values.global | default dict).imageRegistry | default $image.registry -}}
{{- $repository := $image.repository -}}
{{- $version := .Chart.AppVersion -}}
{{- if include "ringkeeper.isZooKeepersImage" . -}}
{{- $repository = "ringkeeper" -}}
{{- else if $image.digest -}}
{{- $version = "" -}}
{{- else if not (regexMatch "^3\\.([4-9]|1[0-9])(\\.|-|$)" (toString $image.tag)) -}}
{{- $version = $image.tag | default $version -}}
{{- end -}}
{{- with $registry }}{{ . }}/{{ end }}{{ $repository }}{{ if $version }}:{{ $version }}{{ else }}@{{ $image.digest }}{{ end -}}
{{- end -}}

{{- define "ringkeeper.isZooKeepersImage" -}}
{{- if regexMatch "^(.*/)?((bitnami|bitnamilegacy|bitnamisecure|library|pravega)/zookeeper|cp-zookeeper)$|^zookeeper$" .Values.image.repository }}yes{{ end -}}
{{- end -}}

{{- /* Pod spec fields shared by server and backup pods. */}}
{{- define "ringkeeper.pod" -}}
{{- $secrets := concat ((.Values.global | default dict).imagePullSecrets | default list) (.Values.image.pullSecrets | default list) -}}
{{- with $secrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ .name }}{{ else }}{{ . }}{{ end }}
  {{- end }}
{{- end }}
{{- if or .Values.serviceAccount.create .Values.serviceAccount.name }}
serviceAccountName: {{ .Values.serviceAccount.name | default (include "ringkeeper.fullname" .) }}
{{- end }}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $field := list "dnsConfig" "dnsPolicy" "hostAliases" "nodeSelector" "priorityClassName" "schedulerName" "tolerations" }}
{{- with index $.Values $field }}
{{ $field }}: {{ tpl (toJson .) $ }}
{{- end }}
{{- end }}
{{- if .Values.podSecurityContext.enabled }}
securityContext:
  {{- $older := omit (.Values.securityContext | default dict) "enabled" }}
  {{- merge (dict) $older (omit .Values.podSecurityContext "enabled") | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "ringkeeper.container" -}}
image: {{ include "ringkeeper.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- if .Values.containerSecurityContext.enabled }}
securityContext:
  {{- omit .Values.containerSecurityContext "enabled" | toYaml | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* A PVC spec. Arguments: a list of the root context and the claim's values. The storage class `-` means no class, for
pre-provisioned volumes. */}}
{{- define "ringkeeper.claim" -}}
{{- $root := index . 0 -}}
{{- $claim := index . 1 -}}
{{- $global := $root.Values.global | default dict -}}
accessModes: {{ toJson $root.Values.persistence.accessModes }}
{{- with $claim.storageClass | default $global.defaultStorageClass | default $global.storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- with $claim.selector }}
selector: {{ toJson . }}
{{- end }}
resources:
  requests:
    storage: {{ $claim.size }}
{{- end -}}

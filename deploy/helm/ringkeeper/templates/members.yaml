{{- if include "ringkeeper.reconfig" . }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $settings := include "ringkeeper.settings" . | fromYaml }}
{{- $numbers := splitList " " (include "ringkeeper.numbers" . | trim) }}
{{- $tls := .Values.tls.client }}
{{- $auth := .Values.auth.client }}
{{- /* `ringkeeper members` does not support password-protected keys. It authenticates on the client port of a server.N entry,
which is the plaintext port if there is one. */}}
{{- $speaksTls := and $tls.enabled (not $tls.passwordsSecretName) (not (and $auth.enabled $settings.clientPort)) }}
{{- $flags := "" }}
{{- if $speaksTls }}
{{- $there := "/etc/ringkeeper-tls/client" }}
{{- $flags = printf " --tls-ca %s/%s" $there ($tls.existingSecretTruststoreKey | default "ca.crt") }}
{{- if $tls.existingSecretKeystoreKey }}
{{- $flags = printf "%s --tls-cert %s/%s" $flags $there $tls.existingSecretKeystoreKey }}
{{- else }}
{{- $flags = printf "%s --tls-cert <(cat %s/tls.crt; echo; cat %s/tls.key)" $flags $there $there }}
{{- end }}
{{- end }}
{{- if $auth.enabled }}{{ $flags = printf "%s --login <(login)" $flags }}{{ end }}
{{- /* Skip the pre-upgrade hook if no pods are removed: it has nothing to do, and the servers may not have the new ports and
credentials yet. */}}
{{- $before := "pre-upgrade,pre-rollback" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $first := dig "spec" "ordinals" "start" 0 . | int }}
{{- $last := add $first .spec.replicas -1 | int }}
{{- if and (ge $first (first $numbers | int)) (le $last (last $numbers | int)) }}
{{- $before = "pre-rollback" }}
{{- end }}
{{- end }}
{{- range $hook, $timeout := dict $before 60 "post-upgrade,post-rollback" 3600 }}
{{- $joins := hasPrefix "post" $hook }}
---
# {{ $joins | ternary "Adds new servers to the ensemble once they follow the leader." "Removes servers from the ensemble before their pods are deleted." }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* Both hooks use the same name, so the next upgrade deletes a job that is still waiting. */}}
  {{- $annotations := dict "helm.sh/hook" $hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- include "ringkeeper.metadata" (list $ "-members" $annotations nil) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "ringkeeper.selector" $ | nindent 8 }}
        app.kubernetes.io/component: members
        {{ $name }}-client: "true"
    spec:
      {{- include "ringkeeper.pod" $ | nindent 6 }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: members
          {{- include "ringkeeper.container" $ | nindent 10 }}
          command: [bash, -c]
          args:
            - |
              members() {
                  ringkeeper members --server "$SERVER"{{ $flags }} "$@"
              }
              {{- if $auth.enabled }}
              # Prints a JAAS configuration with the first user and password.
              login() {
                  local password=${PASSWORDS%%,*}
                  password=${password//\\/\\\\}
                  printf 'Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="%s" password="%s"; };' \
                      "${USERS%%,*}" "${password//\"/\\\"}"
              }
              {{- end }}
              change() {
                  local table present=' ' id line leave=() join=()
                  # Listing needs no authentication, and servers that do not know a new super user yet would reject its
                  # credentials.
                  table=$(unset RINGKEEPER_AUTH; members) || return
                  while read -r id _ _ line _; do
                      if [[ $line != *:* ]]; then continue; fi
                      present+="$id "
                      # Keep members that are not pods of this release.
                      if [[ $line == $PODS && " $WANTED" != *" $id="* ]]; then leave+=("$id"); fi
                  done < <(echo "$table")
                  if [ ${#leave[@]} -gt 0 ]; then members remove "${leave[@]}" || return; fi
                  {{- if $joins }}
                  for line in $WANTED; do
                      if [[ $present != *" ${line%%=*} "* ]]; then join+=("$line"); fi
                  done
                  if [ ${#join[@]} -gt 0 ]; then members add "${join[@]}" || return; fi
                  {{- end }}
              }
              until said=$(change 2>&1); do
                  if [ "$said" != "$before" ]; then echo "$said"; fi
                  before=$said
                  if [ $SECONDS -gt {{ $timeout }} ]; then
                      {{- if not $joins }}
                      # Some tools also run this hook before the first installation.
                      if ! getent hosts "${SERVER%:*}" >/dev/null; then exit 0; fi
                      {{- end }}
                      exit 1
                  fi
                  sleep 2
              done
              echo "${said:-There is nothing to {{ $joins | ternary "change" "remove" }}.}"
          env:
            - name: SERVER
              value: {{ $name }}.{{ $.Release.Namespace }}.svc:{{ if $speaksTls }}{{ $.Values.service.ports.tls | default 3181 }}{{ else }}{{ include "ringkeeper.servicePort" $ }}{{ end }}
            - name: PODS
              value: {{ include "ringkeeper.host" (list $ "*") }}:*
            - name: WANTED
              value: >-
                {{- range $numbers }}
                {{ . }}={{ include "ringkeeper.line" (list $ . ($settings.clientPort | default $settings.secureClientPort)) }}
                {{- end }}
            - name: RINGKEEPER_AUTH
              valueFrom:
                secretKeyRef: {name: {{ $.Values.superUser.existingSecret }}, key: auth}
            {{- if $auth.enabled }}
            - name: USERS
              value: {{ $auth.serverUsers | quote }}
            - name: PASSWORDS
              valueFrom:
                secretKeyRef: {name: {{ tpl $auth.existingSecret $ }}, key: server-password}
            {{- end }}
          {{- if $speaksTls }}
          volumeMounts:
            - name: tls-client
              mountPath: /etc/ringkeeper-tls/client
              readOnly: true
          {{- end }}
      {{- if $speaksTls }}
      volumes:
        - name: tls-client
          secret:
            secretName: {{ tpl $tls.existingSecret $ }}
      {{- end }}
{{- end }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $settings := include "ringkeeper.settings" . | fromYaml }}
{{- $backup := .Values.backup }}
{{- $tls := .Values.tls.quorum }}
{{- if not $backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- /* Keep the backups when the release is uninstalled. */}}
  {{- include "ringkeeper.metadata" (list . "-backup" (dict "helm.sh/resource-policy" "keep") nil) | nindent 2 }}
spec:
  {{- include "ringkeeper.claim" (list . $backup) | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "ringkeeper.metadata" (list . "-backup" nil nil) | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      template:
        metadata:
          labels:
            {{- include "ringkeeper.selector" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          {{- include "ringkeeper.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "ringkeeper.container" . | nindent 14 }}
              command: [bash, -c]
              args:
                - |
                  # Try each server until a backup succeeds: a server may be down or lagging.
                  for server in $SERVERS; do
                      if ringkeeper backup --server "$server" --into "/backup/$(date -u +%G-W%V)"{{ if $tls.enabled }} --tls-ca "$AUTHORITIES"{{ end }}; then
                          cd /backup && printf '%s\n' 2???-W?? | head -n "-$KEEP_WEEKS" | xargs -r rm -r
                          exit
                      fi
                  done
                  exit 1
              env:
                - name: RINGKEEPER_AUTH
                  valueFrom:
                    secretKeyRef:
                      name: {{ .Values.superUser.existingSecret }}
                      key: auth
                - name: SERVERS
                  value: >-
                    {{- range splitList " " (include "ringkeeper.numbers" . | trim) }}
                    {{ $tls.enabled | ternary "https" "http" }}://{{ include "ringkeeper.host" (list $ .) }}:{{ index $settings "admin.serverPort" }}
                    {{- end }}
                - name: KEEP_WEEKS
                  value: {{ $backup.keepWeeks | quote }}
                {{- if $tls.enabled }}
                - name: AUTHORITIES
                  value: {{ index $settings "ssl.quorum.trustStore.location" }}
                {{- end }}
              {{- with $backup.resources }}
              resources:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - name: backup
                  mountPath: /backup
                # A restore writes a snapshot here.
                - name: scratch
                  mountPath: /tmp
                {{- if $tls.enabled }}
                - name: tls-quorum
                  mountPath: /etc/ringkeeper-tls/quorum
                  readOnly: true
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ $backup.existingClaim | default (printf "%s-backup" $name) }}
            - name: scratch
              emptyDir: {}
            {{- if $tls.enabled }}
            - name: tls-quorum
              secret:
                secretName: {{ tpl $tls.existingSecret . }}
            {{- end }}
{{- end }}

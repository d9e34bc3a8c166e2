{{- if .Values.backup.enabled }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $settings := include "ringkeeper.settings" . | fromYaml }}
{{- $backup := .Values.backup }}
{{- $tls := .Values.tls.quorum }}
{{- $secrets := include "ringkeeper.secrets" (list . "quorum") | fromYaml }}
{{- if not $backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- /* Keep the backups when the release is uninstalled. */}}
  {{- include "ringkeeper.metadata" (list . "-backup" (dict "helm.sh/resource-policy" "keep") nil) | nindent 2 }}
spec:
  {{- include "ringkeeper.claim" (list . $backup) | nindent 2 }}
---
{{- if and (include "ringkeeper.connected" .) (ne (dig "status" "phase" "" (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "%s-backup" $name))) "Bound") }}
# Mounts the claim once. Many storage classes bind a claim at its first use, and `helm --wait` waits for that.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "ringkeeper.metadata" (list . (printf "-bind-%d" .Release.Revision) nil nil) | nindent 2 }}
spec:
  template:
    {{- include "ringkeeper.hookPod" (list . "bind") | nindent 4 }}
          args: ["true"]
          volumeMounts:
            - {name: backup, mountPath: /backup}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: {{ $name }}-backup}
---
{{- end }}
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
              # `restore --path` saves its safety copy in the working directory, and the root is read-only.
              workingDir: /backup
              command: [bash, -c]
              args:
                - |
                  {{- .Files.Get "scripts/backup.sh" | nindent 18 }}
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
                {{- include "ringkeeper.backupTls" . | trim | nindent 16 }}
                {{- end }}
              {{- /* A restore loads the tree, so it may need as much memory as a server. */}}
              {{- $server := .Values.resources }}
              {{- $memory := or $server.requests $server.limits | empty | ternary "1Gi" ($server.limits | default dict).memory }}
              {{- include "ringkeeper.resources" (list . $backup.resources $memory) | nindent 14 }}
              volumeMounts:
                - name: backup
                  mountPath: /backup
                # A restore writes a snapshot here.
                - name: scratch
                  mountPath: /tmp
                {{- include "ringkeeper.secretMounts" $secrets | nindent 16 }}
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: {{ $backup.existingClaim | default (printf "%s-backup" $name) }}
            - name: scratch
              emptyDir: {}
            {{- include "ringkeeper.secretVolumes" $secrets | nindent 12 }}
{{- end }}

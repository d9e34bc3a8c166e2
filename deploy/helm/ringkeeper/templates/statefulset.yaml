{{- include "ringkeeper.refuse" . }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $settings := include "ringkeeper.settings" . | fromYaml }}
{{- $numbers := splitList " " (include "ringkeeper.numbers" . | trim) }}
{{- $servers := printf "%s-%s" (first $numbers) (last $numbers) }}
{{- $joined := include "ringkeeper.joined" . }}
{{- /* Not `data`, as in ZooKeeper's charts: under the same name of a release its volumes stay as they are. */}}
{{- $claims := dict "ringkeeper-data" .Values.persistence }}
{{- if .Values.dataLogDir }}
{{- $log := merge (dict) .Values.persistence.dataLogDir (pick .Values.persistence "storageClass") }}
{{- $claims = set $claims "ringkeeper-log" $log }}
{{- end }}
{{- $reconfig := include "ringkeeper.reconfig" . }}
{{- $label := ternary "" $servers (eq $reconfig "yes") }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $labels := .spec.selector.matchLabels }}
{{- $before := $labels.servers }}
{{- $file := dig "data" "zoo.cfg" "" (lookup "v1" "ConfigMap" $.Release.Namespace $name) }}
{{- if not (or $before (eq (get $labels "app.kubernetes.io/component") "server")) }}
{{- fail (printf "\n\nThere is a StatefulSet %s that is not this chart's. Uninstall its release, or install under another name; docs/kubernetes.md, \"Bootstrapping from existing data\", says how ZooKeeper's data are taken over.\n" $name) }}
{{- else if and $reconfig (or (not $before) (regexMatch "(?mi)^reconfigEnabled=true$" $file)) }}
{{- /* A selector never changes: it keeps the numbers of the time without the setting. */}}
{{- $label = $before }}
{{- else if not $before }}
{{- fail "\n\nconfig.reconfigEnabled: stays true, the servers' files no longer say who the members are.\n" }}
{{- else if ne $before $servers }}
{{- $remedy := eq $reconfig "yes" | ternary "Set config.reconfigEnabled=true with the present number first, and change it in the next upgrade." "Members change only with config.reconfigEnabled=true: docs/kubernetes.md, \"Resizing the ensemble\", has the steps." }}
{{- fail (printf "\n\nreplicaCount, minServerId: this ensemble has the servers %s, and %s are asked for. %s\n" $before $servers $remedy) }}
{{- else }}
{{- $label = $before }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ringkeeper.metadata" (list . "" nil nil) | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicaCount }}
  # Pods are called by the servers' numbers.
  ordinals:
    start: {{ .Values.minServerId }}
  # An ensemble is founded by all of its servers together, so all are started at once. A roll-out does go one by one, from
  # the last to the first, and waits until each one is ready: until it has caught up.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- /* A word in the older charts. */}}
    {{- if kindIs "string" .Values.updateStrategy }}
    type: {{ .Values.updateStrategy }}
    {{- else }}
    {{- toYaml .Values.updateStrategy | nindent 4 }}
    {{- end }}
  # The next one is not stopped in the moment in which this one was first ready.
  minReadySeconds: 10
  # Data outlive the set: they are removed by hand or not at all.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "ringkeeper.servers" . | nindent 6 }}
      {{- with $label }}
      # A selector never changes, so Kubernetes refuses what would change the members of a running ensemble: two majorities that
      # have no server in common could both write.
      servers: {{ . | quote }}
      {{- end }}
  template:
    metadata:
      labels:
        {{- include "ringkeeper.servers" . | nindent 8 }}
        {{- with $label }}
        servers: {{ . | quote }}
        {{- end }}
        {{- with merge (dict) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
        {{- include "ringkeeper.given" (list $ .) | nindent 8 }}
        {{- end }}
      annotations:
        # Changed settings restart the servers, one after the other.
        checksum/settings: {{ toJson $settings | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- include "ringkeeper.given" (list $ .) | nindent 8 }}
        {{- end }}
    spec:
      {{- include "ringkeeper.pod" . | nindent 6 }}
      {{- if .Values.affinity }}
      affinity:
        {{- include "ringkeeper.given" (list . .Values.affinity) | nindent 8 }}
      {{- else if .Values.podAntiAffinityPreset }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "ringkeeper.servers" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "ringkeeper.servers" . | nindent 20 }}
          {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- include "ringkeeper.given" (list . .Values.topologySpreadConstraints) | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "ringkeeper.servers" . | nindent 14 }}
        {{- end }}
      # SIGTERM; clients get 5 s to take their replies.
      terminationGracePeriodSeconds: 30
      {{- if or $joined .Values.initContainers }}
      initContainers:
        {{- if $joined }}
        # The program wants certificate and key in one file. They are joined anew when the secret changes, and read again then.
        - name: certificates
          restartPolicy: Always
          {{- include "ringkeeper.container" . | nindent 10 }}
          command: [bash, -c]
          args:
            - |
              trap 'kill $!; exit 0' TERM
              umask 077
              while true; do
                  for side in{{ $joined }}; do
                      from=/etc/ringkeeper-tls/$side to=/run/ringkeeper/$side.pem
                      { cat "$from/tls.crt"; echo; cat "$from/tls.key"; } >"$to.new" || exit 1
                      if cmp -s "$to.new" "$to"; then rm "$to.new"; else mv "$to.new" "$to"; fi
                  done
                  sleep 60 &
                  wait $!
              done
          startupProbe:
            exec:
              command: [test, -e, /run/ringkeeper/{{ splitList " " $joined | last }}.pem]
            periodSeconds: 1
            failureThreshold: 60
          volumeMounts:
            {{- include "ringkeeper.tlsMounts" . | nindent 12 }}
        {{- end }}
        {{- with .Values.initContainers }}
        {{- include "ringkeeper.given" (list $ .) | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: ringkeeper
          {{- include "ringkeeper.container" . | nindent 10 }}
          {{- if $reconfig }}
          args:
            - serve
            - /etc/ringkeeper/zoo.cfg
            # zoo.cfg lacks the line of a pod that `kubectl scale` adds.
            - --set
            - server.$(RINGKEEPER_SERVER_ID)={{ include "ringkeeper.line" (list . "$(RINGKEEPER_SERVER_ID)" $settings.clientPort) }}
          {{- else }}
          args: [serve, /etc/ringkeeper/zoo.cfg]
          {{- end }}
          env:
            - name: RINGKEEPER_SERVER_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if or $reconfig (gt (len $numbers) 1) }}
            {{- if not $reconfig }}
            # Here and not in zoo.cfg, which a pod reads anew when it restarts, also if other members were refused.
            {{- range $numbers }}
            - name: RINGKEEPER_SERVER_{{ . }}
              value: {{ include "ringkeeper.host" (list $ .) }}:2888:3888
            {{- end }}
            {{- end }}
            - name: RINGKEEPER_ENSEMBLE_NAME
              value: {{ include "ringkeeper.ensemble" . }}
            # A pod's own name may not be resolved yet when it starts.
            - name: RINGKEEPER_QUORUM_LISTEN_ON_ALL_IPS
              value: "true"
            {{- end }}
            {{- if .Values.superUser.existingSecret }}
            - name: RINGKEEPER_DIGEST_AUTHENTICATION_PROVIDER_SUPER_DIGEST
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.superUser.existingSecret }}
                  key: superDigest
            {{- end }}
            {{- with .Values.auth.client }}
            {{- if .enabled }}
            - name: ZOO_SERVER_USERS
              value: {{ .serverUsers | quote }}
            - name: ZOO_SERVER_PASSWORDS
              valueFrom:
                secretKeyRef: {name: {{ tpl .existingSecret $ }}, key: server-password}
            {{- end }}
            {{- end }}
            {{- with .Values.auth.quorum }}
            {{- if .enabled }}
            - name: ZOO_QUORUM_SERVER_USERS
              value: {{ .serverUsers | quote }}
            - name: ZOO_QUORUM_SERVER_PASSWORDS
              valueFrom:
                secretKeyRef: {name: {{ tpl .existingSecret $ }}, key: quorum-server-password}
            - name: ZOO_QUORUM_LEARNER_USER
              value: {{ .learnerUser | default .serverUsers | quote }}
            - name: ZOO_QUORUM_LEARNER_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ tpl .existingSecret $ }}, key: quorum-learner-password}
            {{- end }}
            {{- end }}
            {{- with .Values.jvmFlags }}
            # Settings among Java's flags count: -Dzookeeper.snapCount=50000, -Djute.maxbuffer=4194304.
            - name: JVMFLAGS
              value: {{ . | quote }}
            {{- end }}
            {{- range $variable, $value := .Values.env }}
            - name: {{ $variable }}
              value: {{ $value | toString | quote }}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- include "ringkeeper.given" (list $ .) | nindent 12 }}
            {{- end }}
          {{- if or .Values.extraEnvVarsCM .Values.extraEnvVarsSecret }}
          envFrom:
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef: {name: {{ tpl . $ }}}
            {{- end }}
            {{- with .Values.extraEnvVarsSecret }}
            - secretRef: {name: {{ tpl . $ }}}
            {{- end }}
          {{- end }}
          ports:
            {{- with $settings.clientPort }}
            - name: clients
              containerPort: {{ . }}
            {{- end }}
            {{- with $settings.secureClientPort }}
            - name: clients-tls
              containerPort: {{ . }}
            {{- end }}
            - name: peers
              containerPort: 2888
            # Probes, metrics and admin commands. No service leads there, but other pods can reach it: a NetworkPolicy is
            # what keeps them out.
            - name: admin
              containerPort: {{ index $settings "admin.serverPort" }}
            {{- with index $settings "metricsProvider.httpPort" }}
            - name: metrics
              containerPort: {{ . }}
            {{- end }}
          # Processors are requested and not limited: a limit makes the server stand still for up to 100 ms when it is used
          # up. Memory is both, so that nobody else can take it. 1 GiB is room for three million nodes of 100 bytes.
          resources:
            {{- if or .Values.resources.requests .Values.resources.limits }}
            {{- toYaml .Values.resources | nindent 12 }}
            {{- else }}
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 1Gi
            {{- end }}
          # Alive are its executors, also while it takes up its state: a server without a majority is not mended by a restart.
          {{- $live := dict "httpGet" (dict "path" "/health/live" "port" "admin") }}
          {{- include "ringkeeper.probe" (list . "startupProbe" (merge (dict "periodSeconds" 2 "failureThreshold" 30) $live)) | nindent 10 }}
          {{- include "ringkeeper.probe" (list . "livenessProbe" (merge (dict "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 6) $live)) | nindent 10 }}
          # It leads, or follows a leader and is up to date.
          {{- $ready := dict "httpGet" (dict "path" "/health/ready" "port" "admin") }}
          {{- include "ringkeeper.probe" (list . "readinessProbe" (merge (dict "periodSeconds" 5 "timeoutSeconds" 5 "failureThreshold" 2) $ready)) | nindent 10 }}
          volumeMounts:
            - name: ringkeeper-data
              mountPath: {{ $settings.dataDir }}
            {{- if .Values.dataLogDir }}
            - name: ringkeeper-log
              mountPath: {{ .Values.dataLogDir }}
            {{- end }}
            - name: configuration
              mountPath: /etc/ringkeeper
              readOnly: true
            {{- include "ringkeeper.tlsMounts" . | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}
            {{- include "ringkeeper.given" (list $ .) | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- include "ringkeeper.given" (list $ .) | nindent 8 }}
        {{- end }}
      volumes:
        - name: configuration
          configMap:
            name: {{ $name }}
        {{- include "ringkeeper.tlsVolumes" . | nindent 8 }}
        {{- range $volume, $claim := $claims }}
        {{- if $claim.existingClaim }}
        - name: {{ $volume }}
          persistentVolumeClaim:
            claimName: {{ tpl $claim.existingClaim $ }}
        {{- else if not $.Values.persistence.enabled }}
        - name: {{ $volume }}
          emptyDir: {}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- include "ringkeeper.given" (list $ .) | nindent 8 }}
        {{- end }}
  {{- if and .Values.persistence.enabled (not .Values.persistence.existingClaim) }}
  volumeClaimTemplates:
    {{- range $volume, $claim := $claims }}
    {{- if not $claim.existingClaim }}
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
  {{- end }}

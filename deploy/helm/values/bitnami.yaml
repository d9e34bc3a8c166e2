# Typical values for Bitnami's chart, version 8 and later.
global:
  storageClass: gp3
fullnameOverride: zookeeper
image:
  registry: docker.io
  repository: bitnamilegacy/zookeeper
  tag: 3.9.3-debian-12-r8
replicaCount: 5
heapSize: 2048
jvmFlags: -Djute.maxbuffer=4194304
fourlwCommandsWhitelist: srvr, mntr, ruok, stat
logLevel: WARN
tickTime: 2000
syncLimit: 10
maxClientCnxns: 0
autopurge:
  snapRetainCount: 5
  purgeInterval: 12
dataLogDir: /bitnami/zookeeper/dataLog
persistence:
  size: 20Gi
  dataLogDir:
    size: 30Gi
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}
podSecurityContext: {enabled: true, fsGroup: 1001}
containerSecurityContext: {enabled: true, runAsUser: 1001, runAsNonRoot: true}
podAntiAffinityPreset: soft
nodeSelector:
  pool: data
tolerations:
  - key: dedicated
    operator: Equal
    value: kafka
    effect: NoSchedule
podAnnotations:
  team: "{{ .Release.Namespace }}"
pdb: {create: true, minAvailable: 3, maxUnavailable: ""}
startupProbe: {enabled: false}
livenessProbe: {enabled: true, initialDelaySeconds: 60, probeCommandTimeout: 3}
networkPolicy: {enabled: true, allowExternal: false}
auth:
  client: {enabled: false}
volumePermissions: {enabled: true}
serviceAccount: {create: true}
metrics:
  enabled: true
  service:
    annotations:
      prometheus.io/scrape: "true"
      prometheus.io/port: "{{ .Values.metrics.service.port }}"
  serviceMonitor: {enabled: true, interval: 30s, additionalLabels: {release: prometheus}}

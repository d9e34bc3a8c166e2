# All features of the chart, with certificates in cert-manager's format.
minServerId: 0
config:
  jute.maxbuffer: 67108864
  readonlymode.enabled: true
  maxClientCnxns: null
superUser: {existingSecret: ringkeeper-super}
dataLogDir: /var/lib/ringkeeper-log
persistence:
  annotations: {example.org/backup: "no"}
tls:
  client: {enabled: true, existingSecret: clients}
  quorum: {enabled: true, existingSecret: "{{ .Release.Name }}-peers"}
networkPolicy: {enabled: true}
priorityClassName: high
commonLabels: {team: platform}
commonAnnotations: {example.org/owner: platform}
serviceAccount: {create: true, name: coordination}
metrics:
  enabled: true
  serviceMonitor: {enabled: true, namespace: monitoring}
  prometheusRule:
    enabled: true
    rules:
      - {alert: Mine, expr: vector(1)}
backup: {enabled: true, keepWeeks: 2}
extraDeploy:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: "{{ .Release.Name }}-more"}

# Typical values for the incubator/zookeeper chart.
replicaCount: 3
image: {repository: zookeeper, tag: 3.5.5}
terminationGracePeriodSeconds: 1800
updateStrategy: {type: RollingUpdate}
command: [/bin/bash, -xec, /config-scripts/run]
service:
  type: NodePort
  ports:
    client: {port: 2182, targetPort: client, protocol: TCP}
ports:
  client: {containerPort: 2181, protocol: TCP}
resources:
  limits: {cpu: 500m, memory: 512Mi}
securityContext: {fsGroup: 1000, runAsUser: 1000}
persistence: {enabled: true, storageClass: gp2, accessMode: ReadWriteOnce, size: 5Gi}
exporters:
  zookeeper: {enabled: true}
env:
  ZOO_PORT: 2181
  ZOO_TICK_TIME: 2500
  ZOO_INIT_LIMIT: 7
  JMXPORT: 1099
jobs:
  chroots: {enabled: false}

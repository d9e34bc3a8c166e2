# Typical values for Bitnami's chart up to version 7, in which some values had different names.
image: {repository: bitnami/zookeeper, tag: 3.7.0, pullSecrets: [registry]}
replicaCount: 3
updateStrategy: RollingUpdate
podDisruptionBudget: {maxUnavailable: 2}
allowAnonymousLogin: true
auth: {enabled: false, clientUser: null}
service:
  type: LoadBalancer
  port: 12181
  followerPort: 2888
  electionPort: 3888
  loadBalancerSourceRanges: [10.0.0.0/8]
  tls: {client_enable: false, quorum_enable: false}
securityContext: {enabled: true, fsGroup: 1001, runAsUser: 1001}
persistence: {enabled: true, storageClass: "-", size: 8Gi}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: pool, operator: In, values: [kafka]}]
extraEnvVars:
  - {name: ZOO_4LW_COMMANDS_WHITELIST, value: "*"}

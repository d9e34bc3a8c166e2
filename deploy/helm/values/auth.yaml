# Client and quorum authentication, configured as in Bitnami's chart.
auth:
  client: {enabled: true, clientUser: app, serverUsers: app, existingSecret: users}
  quorum: {enabled: true, learnerUser: zookeeper, serverUsers: zookeeper, existingSecret: users}

# Dynamic reconfiguration, so that the membership follows replicaCount. Clients authenticate and must use TLS.
config: {reconfigEnabled: true}
superUser: {existingSecret: super}
auth:
  client: {enabled: true, serverUsers: app, existingSecret: users}
tls:
  client: {enabled: true, existingSecret: clients}
service: {disableBaseClientPort: true}
networkPolicy: {enabled: true, allowExternal: false}
serviceAccount: {create: true}

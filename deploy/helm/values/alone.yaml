# A standalone server on an existing volume, with TLS-only client access and PKCS12 keystores.
replicaCount: 1
persistence: {existingClaim: old-disk}
podSecurityContext: {enabled: false}
tls:
  client:
    enabled: true
    existingSecret: clients
    existingSecretKeystoreKey: keystore.p12
    existingSecretTruststoreKey: truststore.p12
    passwordsSecretName: passwords
service:
  disableBaseClientPort: true
  ports: {tls: 2281}

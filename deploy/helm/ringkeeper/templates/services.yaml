{{- $settings := include "ringkeeper.settings" . | fromYaml }}
{{- $service := .Values.service }}
# Headless Service for the servers' DNS names. It includes pods that are not ready, because the servers must reach each
# other to become ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "ringkeeper.metadata" (list . "-headless" $service.headless.annotations nil) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "ringkeeper.servers" . | nindent 4 }}
  ports:
    - name: peers
      port: 2888
---
# A session stays on one server while the client and that server are healthy.
apiVersion: v1
kind: Service
metadata:
  {{- include "ringkeeper.metadata" (list . "" $service.annotations nil) | nindent 2 }}
spec:
  type: {{ $service.type }}
  {{- range $field := list "clusterIP" "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "sessionAffinity" "sessionAffinityConfig" }}
  {{- with index $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- if and $service.externalTrafficPolicy (ne $service.type "ClusterIP") }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  selector:
    {{- include "ringkeeper.servers" . | nindent 4 }}
  ports:
    {{- if $settings.clientPort }}
    - name: clients
      port: {{ include "ringkeeper.servicePort" . }}
      targetPort: clients
      {{- with $service.nodePorts.client }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- if $settings.secureClientPort }}
    - name: clients-tls
      port: {{ $service.ports.tls | default 3181 }}
      targetPort: clients-tls
      {{- with $service.nodePorts.tls }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
    {{- with $service.extraPorts }}
    {{- include "ringkeeper.given" (list $ .) | nindent 4 }}
    {{- end }}

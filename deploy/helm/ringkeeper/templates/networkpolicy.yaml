{{- if .Values.networkPolicy.enabled }}
{{- $name := include "ringkeeper.fullname" . }}
{{- $settings := include "ringkeeper.settings" . | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ringkeeper.metadata" (list . "" nil nil) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ringkeeper.servers" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- if $settings.clientPort }}
        - port: clients
        {{- end }}
        {{- if $settings.secureClientPort }}
        - port: clients-tls
        {{- end }}
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector:
            matchLabels:
              {{ $name }}-client: "true"
      {{- end }}
    # Other servers and backup jobs. Probes come from the node, which a NetworkPolicy does not block.
    - ports:
        - port: peers
        - port: admin
      from:
        - podSelector:
            matchLabels:
              {{- include "ringkeeper.selector" . | nindent 14 }}
    {{- if include "ringkeeper.hasMetrics" . }}
    - ports:
        - port: metrics
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- include "ringkeeper.given" (list $ .) | nindent 4 }}
    {{- end }}
{{- end }}

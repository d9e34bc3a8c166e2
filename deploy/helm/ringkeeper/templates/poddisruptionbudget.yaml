{{- if .Values.pdb.create }}
# Node drains may evict only one server at a time: two of three still form a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "ringkeeper.metadata" (list . "" nil nil) | nindent 2 }}
spec:
  {{- include "ringkeeper.budget" . | nindent 2 }}
  selector:
    matchLabels:
      {{- include "ringkeeper.servers" . | nindent 6 }}
{{- end }}

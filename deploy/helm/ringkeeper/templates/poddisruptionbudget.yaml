{{- if .Values.pdb.create }}
{{- /* Older charts call this value podDisruptionBudget. */}}
{{- $budget := merge (dict) (.Values.podDisruptionBudget | default dict) .Values.pdb }}
# Node drains may evict only one server at a time: two of three still form a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "ringkeeper.metadata" (list . "" nil nil) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "ringkeeper.servers" . | nindent 6 }}
  {{- if $budget.minAvailable }}
  minAvailable: {{ $budget.minAvailable }}
  {{- else if $budget.maxUnavailable }}
  maxUnavailable: {{ $budget.maxUnavailable }}
  {{- else }}
    # Count members, not replicas: `kubectl scale` removes pods that still count as voters, or adds pods that do not vote.
    matchExpressions:
      - key: apps.kubernetes.io/pod-index
        operator: In
        values: {{ include "ringkeeper.range" (include "ringkeeper.wanted" .) }}
  minAvailable: {{ sub .Values.replicaCount 1 }}
  {{- end }}
{{- end }}

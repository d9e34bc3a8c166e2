apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ringkeeper.metadata" (list . "" nil nil) | nindent 2 }}
data:
  {{- if include "ringkeeper.connected" . }}
  # Lets the check of a rollback see whether it restarts any pod.
  rollout: {{ include "ringkeeper.rollout" . | quote }}
  {{- end }}
  zoo.cfg: |
    {{- $settings := include "ringkeeper.settings" . | fromYaml }}
    {{- range $name, $value := $settings }}
    {{ $name }}={{ kindIs "string" $value | ternary $value (toJson $value) | trim | replace "\\" "\\\\" | replace "\n" "\\n" }}
    {{- end }}
    {{- if include "ringkeeper.reconfig" . }}
    {{- /* Used for the first start and by new servers. The pods' checksum excludes these entries, so resizing restarts no
    pod. */}}
    {{- range splitList " " (include "ringkeeper.numbers" . | trim) }}
    server.{{ . }}={{ include "ringkeeper.line" (list $ . $settings.clientPort) }}
    {{- end }}
    {{- end }}

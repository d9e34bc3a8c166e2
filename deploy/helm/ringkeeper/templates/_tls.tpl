{{- /* Keystore and truststore settings for client TLS and quorum TLS. */}}
{{- define "ringkeeper.stores" -}}
{{- range $side, $prefix := dict "client" "ssl." "quorum" "ssl.quorum." }}
{{- $tls := index $.Values.tls $side }}
{{- if $tls.enabled }}
{{- $secret := printf "/etc/ringkeeper-tls/%s" $side }}
{{ $prefix }}clientAuth: {{ $tls.auth }}
{{- if $tls.existingSecretKeystoreKey }}
{{ $prefix }}keyStore.location: {{ $secret }}/{{ $tls.existingSecretKeystoreKey }}
{{- else }}
{{ $prefix }}keyStore.location: /run/ringkeeper/{{ $side }}.pem
{{- end }}
{{- if or (ne $tls.auth "none") (eq $side "quorum") }}
{{ $prefix }}trustStore.location: {{ $secret }}/{{ $tls.existingSecretTruststoreKey | default "ca.crt" }}
{{- end }}
{{- if $tls.passwordsSecretName }}
{{ $prefix }}keyStore.passwordPath: {{ $secret }}-passwords/{{ $tls.passwordsSecretKeystoreKey | default "keystore-password" }}
{{ $prefix }}trustStore.passwordPath: {{ $secret }}-passwords/{{ $tls.passwordsSecretTruststoreKey | default "truststore-password" }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* Which of `client` and `quorum` have the certificate and key in separate files. The server needs them in one file. */}}
{{- define "ringkeeper.joined" -}}
{{- range $side := list "client" "quorum" }}
{{- $tls := index $.Values.tls $side }}
{{- if and $tls.enabled (not $tls.existingSecretKeystoreKey) }} {{ $side }}{{ end }}
{{- end }}
{{- end -}}

{{- define "ringkeeper.tlsMounts" -}}
{{- range $side := list "client" "quorum" }}
{{- $tls := index $.Values.tls $side }}
{{- if $tls.enabled }}
- name: tls-{{ $side }}
  mountPath: /etc/ringkeeper-tls/{{ $side }}
  readOnly: true
{{- if $tls.passwordsSecretName }}
- name: tls-{{ $side }}-passwords
  mountPath: /etc/ringkeeper-tls/{{ $side }}-passwords
  readOnly: true
{{- end }}
{{- end }}
{{- end }}
{{- if include "ringkeeper.joined" . }}
- name: certificates
  mountPath: /run/ringkeeper
{{- end }}
{{- end -}}

{{- define "ringkeeper.tlsVolumes" -}}
{{- range $side := list "client" "quorum" }}
{{- $tls := index $.Values.tls $side }}
{{- if $tls.enabled }}
- name: tls-{{ $side }}
  secret:
    secretName: {{ tpl $tls.existingSecret $ }}
{{- with $tls.passwordsSecretName }}
- name: tls-{{ $side }}-passwords
  secret:
    secretName: {{ tpl . $ }}
{{- end }}
{{- end }}
{{- end }}
{{- if include "ringkeeper.joined" . }}
- name: certificates
  emptyDir:
    medium: Memory
{{- end }}
{{- end -}}

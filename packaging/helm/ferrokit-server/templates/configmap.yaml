apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ferrokit.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ferrokit.labels" . | nindent 4 }}
data:
  ferrokit-server.conf: |
    bind * -::*
    metrics-addr {{ .Values.metrics.address }}:{{ int .Values.metrics.port }}
    min-replicas-to-write {{ int .Values.minReplicasToWrite }}
    {{- if .Values.tls.existingSecret }}
    port 0
    tls-port {{ int .Values.port }}
    tls-cert-file /etc/ferrokit/tls/tls.crt
    tls-key-file /etc/ferrokit/tls/tls.key
    tls-ca-cert-file /etc/ferrokit/tls/ca.crt
    tls-auth-clients {{ include "ferrokit.value" .Values.tls.authClients }}
    tls-replication yes
    {{- else }}
    port {{ int .Values.port }}
    {{- end }}
    {{- if not .Values.auth.enabled }}
    protected-mode no
    {{- end }}
    {{- if .Values.auth.aclSecret }}
    aclfile /etc/ferrokit/acl/users.acl
    {{- end }}
    {{- with .Values.auth.replicationUser }}
    masteruser {{ quote . }}
    {{- end }}
    {{- range $name, $value := .Values.config }}
    {{- range kindIs "slice" $value | ternary $value (list $value) }}
    {{ $name }} {{ include "ferrokit.value" . }}
    {{- end }}
    {{- end }}
  start: |
    set -eu
    primary={{ include "ferrokit.primary" . }}
    domain={{ include "ferrokit.domain" . }}
    # A pod keeps its name when it is replaced, but not its address.
    set -- /etc/ferrokit/config/ferrokit-server.conf --replica-announce-ip "$POD_NAME.$domain"
    if [ "$POD_NAME" != "$primary" ]; then
      set -- "$@" --replicaof "$primary.$domain" {{ int .Values.port }}
    fi
    exec ferrokit-server "$@"

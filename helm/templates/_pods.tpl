{{- /* The parts that the pods of members and of backups have in common. */ -}}

{{- define "fastpaca.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- define "fastpaca.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "fastpaca.tlsVariables" -}}
- name: FASTPACA_TLS_CERT
  value: /tls/tls.crt
- name: FASTPACA_TLS_KEY
  value: /tls/tls.key
- name: FASTPACA_TLS_CA
  value: /tls/ca.crt
{{- end }}

{{- define "fastpaca.egress" -}}
- ports: [{port: 4000, protocol: TCP}]
  to:
    - podSelector:
        matchLabels: {{- include "fastpaca.selector" . | nindent 10 }}
# DNS, at any address: it may run on the machine.
- ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- end }}

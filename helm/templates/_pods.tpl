{{- /* The parts that the pods of members, backups and hooks have in common. */ -}}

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
  {{- with .Values.sysctls }}
  sysctls:
    {{- range $name, $value := . }}
    - {name: {{ $name | quote }}, value: {{ kindIs "string" $value | ternary $value (int64 $value) | quote }}}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "fastpaca.container" -}}
image: "{{ required "image.repository is empty: build and push the image, then pass --set image.repository=REGISTRY/NAME" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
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

{{- /* For the command line. It calls the Service, unless the context has a url. */ -}}
{{- define "fastpaca.clientVariables" -}}
- name: FASTPACA_URL
  value: {{ .url | default (printf "%s://%s.%s.svc:%d" (include "fastpaca.scheme" . | lower) (include "fastpaca.name" .) .Release.Namespace (int .Values.service.port)) }}
{{- if .Values.auth.enabled }}
- name: FASTPACA_API_KEY
  valueFrom: {secretKeyRef: {name: {{ include "fastpaca.secret" . }}, key: api-key}}
{{- end }}
{{- if .Values.tls.existingSecret }}
{{ include "fastpaca.tlsVariables" . }}
{{- end }}
{{- end }}

{{- /* Runs files/hooks.js with the args of the context. */ -}}
{{- define "fastpaca.hookPod" -}}
restartPolicy: Never
serviceAccountName: {{ include "fastpaca.name" . }}
{{ include "fastpaca.pod" . }}
containers:
  - name: hook
    {{- include "fastpaca.container" . | nindent 4 }}
    command: {{ concat (list "node" "--input-type=module" "--eval" (.Files.Get "files/hooks.js")) .args | toJson }}
    env: {{- include "fastpaca.clientVariables" . | nindent 6 }}
    resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 512Mi}}
{{- with .Values.tls.existingSecret }}
    volumeMounts: [{name: tls, mountPath: /tls, readOnly: true}]
volumes: [{name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 288}}]
{{- end }}
{{- end }}

{{- define "fastpaca.egress" -}}
- ports: [{port: 4000, protocol: TCP}]
  to:
    - podSelector:
        matchLabels: {{- include "fastpaca.selector" . | nindent 10 }}
# DNS, at any address: it may run on the machine.
- ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
{{- end }}

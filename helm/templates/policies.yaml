apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- if .Values.podDisruptionBudget.enabled }}
---
# Node drains evict one member at a time, so that the quorum remains.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "fastpaca.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "fastpaca.selector" . | nindent 6 }}
  {{- $egress := .Values.networkPolicy.egress | default dict }}
  policyTypes: [Ingress{{ if $egress.enabled }}, Egress{{ end }}]
  ingress:
    - ports:
        - port: http
          protocol: TCP
      from:
        # This namespace, including the members.
        - podSelector: {}
        {{- with .Values.networkPolicy.from }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if $egress.enabled }}
  egress:
    {{- include "fastpaca.egress" . | nindent 4 }}
    {{- with (.Values.auth.jwt | default dict).jwksUrl }}
    - ports: [{port: {{ include "fastpaca.port" . }}, protocol: TCP}]
      {{- with $egress.jwksTo }}
      to: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- range $name := list "upstream" "anthropic" "embedding" }}
    {{- with (get $.Values $name | default dict).url }}
    - ports: [{port: {{ include "fastpaca.port" . }}, protocol: TCP}]
      {{- with get $egress (print $name "To") }}
      to: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- end }}
    {{- range .Values.apps }}
    {{- $url := ((. | default dict).upstream | default dict).url | default "" }}
    {{- if hasPrefix "http" $url }}
    - ports: [{port: {{ include "fastpaca.port" $url }}, protocol: TCP}]
      {{- with $egress.appsTo }}
      to: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- end }}
    {{- with $egress.rules }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- end }}
{{- end }}

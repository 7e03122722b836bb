{{- /* After `helm upgrade --reuse-values` from an older chart, values.yaml gives no defaults. */ -}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- if not $backup.existingSecret }}{{ fail "backup.enabled needs backup.existingSecret, a Secret with RESTIC_REPOSITORY and RESTIC_PASSWORD" }}{{ end }}
{{- $storage := $backup.storage | default dict }}
{{- $size := $storage.size | default "10Gi" }}
{{- $tls := .Values.tls.existingSecret }}
{{- /* The name of a CronJob has at most 52 characters. */}}
{{- $name := printf "%s-backup" (include "fastpaca.name" . | trunc 45 | trimSuffix "-") }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "0 3 * * *" | quote }}
  timeZone: {{ $backup.timeZone | default "Etc/UTC" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # 20 hours: a run that hangs must not block the next night.
      activeDeadlineSeconds: 72000
      # A finished pod keeps its log, but also its volume claim.
      ttlSecondsAfterFinished: 86400
      template:
        metadata:
          labels: {{- include "fastpaca.backupSelector" . | nindent 12 }}
            {{- with .Values.podLabels }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ $backup.serviceAccountName | default (include "fastpaca.name" .) | quote }}
          {{- include "fastpaca.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "fastpaca.container" . | nindent 14 }}
              command: [fastpaca-off-site, /data]
              envFrom:
                - secretRef: {name: {{ $backup.existingSecret | quote }}}
              env:
                {{- include "fastpaca.clientVariables" . | nindent 16 }}
                {{- with $backup.keep }}
                - name: BACKUP_KEEP
                  value: {{ . | quote }}
                {{- end }}
              {{- $resources := $backup.resources | default (dict "requests" (dict "cpu" "500m" "memory" "512Mi") "limits" (dict "memory" "2Gi")) }}
              {{- if not $storage.className }}
              {{- $resources = merge (deepCopy $resources) (dict "requests" (dict "ephemeral-storage" $size)) }}
              {{- end }}
              resources: {{- toYaml $resources | nindent 16 }}
              volumeMounts:
                - {name: copy, mountPath: /data}
                {{- if $tls }}
                - {name: tls, mountPath: /tls, readOnly: true}
                {{- end }}
                {{- if $backup.filesSecret }}
                - {name: files, mountPath: /files, readOnly: true}
                {{- end }}
          volumes:
            - name: copy
              {{- with $storage.className }}
              ephemeral:
                volumeClaimTemplate:
                  spec:
                    accessModes: [ReadWriteOnce]
                    storageClassName: {{ . | quote }}
                    resources: {requests: {storage: {{ $size }}}}
              {{- else }}
              emptyDir: {sizeLimit: {{ $size }}}
              {{- end }}
            {{- with $tls }}
            - name: tls
              secret: {secretName: {{ . | quote }}, defaultMode: 288}
            {{- end }}
            {{- with $backup.filesSecret }}
            - name: files
              secret: {secretName: {{ . | quote }}, defaultMode: 288}
            {{- end }}
{{- if .Values.networkPolicy.enabled }}
{{- $egress := .Values.networkPolicy.egress | default dict }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "fastpaca.backupSelector" . | nindent 6 }}
  policyTypes: [Ingress{{ if $egress.enabled }}, Egress{{ end }}]
  {{- if $egress.enabled }}
  egress:
    {{- include "fastpaca.egress" . | nindent 4 }}
    {{- $backup.egress | default (list (dict "ports" (list (dict "port" 443)))) | toYaml | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}

{{- $databaseCa := and .Values.archiver.enabled .Values.archiver.caSecret -}}
{{- $jwt := .Values.auth.jwt | default dict -}}
{{- $upstream := .Values.upstream | default dict -}}
{{- $anthropic := .Values.anthropic | default dict -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "fastpaca.name" . }}
  labels: {{- include "fastpaca.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "fastpaca.peers" . }}
  replicas: {{ .Values.replicas }}
  # Founding needs all members at once. Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "fastpaca.selector" . | nindent 6 }}
  template:
    metadata:
      # No version labels here: a new chart version alone must not restart the members.
      labels: {{- include "fastpaca.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # Restarts the members when given secrets change.
        checksum/given-secrets: {{ toJson (list (omit .Values.auth "keysSecret" "jwt") .Values.archiver.databaseUrl .Values.metrics.token) | sha256sum }}
        {{- range $name := list "upstream" "anthropic" "embedding" }}
        {{- with (get $.Values $name | default dict).key }}
        checksum/{{ $name }}-key: {{ sha256sum . }}
        {{- end }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "fastpaca.name" . }}
      {{- include "fastpaca.pod" . | nindent 6 }}
      # preStop takes 5 s, the stop of a node at most 10 s, and the gateway's answers 45 s.
      terminationGracePeriodSeconds: {{ if or $upstream.url $anthropic.url .Values.apps }}75{{ else }}30{{ end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if ne .Values.podAntiAffinity "off" }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "fastpaca.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "fastpaca.selector" . | nindent 20 }}
          {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "fastpaca.selector" . | nindent 14 }}
      containers:
        - name: fastpaca
          {{- include "fastpaca.container" . | nindent 10 }}
          ports:
            - name: http
              containerPort: 4000
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: FASTPACA_NODE_NAME
              value: $(POD_NAME)
            # DNS name that stays with the member.
            - name: FASTPACA_ADVERTISE
              value: $(POD_NAME).{{ include "fastpaca.peersHost" . }}:4000
            # Kubernetes 1.35 and later copy this label from the node to the pod. Without it, each member is its own zone.
            - name: FASTPACA_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: FASTPACA_CLUSTER_SEED
              value: {{ include "fastpaca.peersHost" . }}:4000
            - name: FASTPACA_CLUSTER_SIZE
              {{- /* With size 1, the first pod would found a second cluster after the loss of its disk, if no member answers. */}}
              value: {{ and (eq (int .Values.foundingMembers) 1) (gt (int .Values.replicas) 1) | ternary 3 .Values.foundingMembers | quote }}
            {{- if eq (int .Values.foundingMembers) 1 }}
            - name: FASTPACA_CLUSTER_FOUNDER
              value: {{ include "fastpaca.name" . }}-0
            {{- end }}
            - name: PORT
              value: "4000"
            - name: FASTPACA_RAFT_DATA_DIR
              value: /data
            - name: FASTPACA_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "fastpaca.secret" . }}, key: cluster-secret}}
            {{- if .Values.auth.enabled }}
            - name: FASTPACA_API_KEY
              valueFrom: {secretKeyRef: {name: {{ include "fastpaca.secret" . }}, key: api-key}}
            {{- end }}
            {{- with $jwt.existingSecret }}
            - name: FASTPACA_JWT_SECRET
              valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: jwt-secret}}
            {{- end }}
            {{- range $name, $value := include "fastpaca.accessVariables" . | fromYaml }}
            - name: {{ $name }}
              value: {{ $value | quote }}
            {{- end }}
            {{- range $name := list "upstream" "anthropic" "embedding" }}
            {{- $server := get $.Values $name | default dict }}
            {{- if $server.key }}
            - name: FASTPACA_{{ upper $name }}_KEY
              valueFrom: {secretKeyRef: {name: {{ include "fastpaca.name" $ }}-{{ $name }}, key: {{ $name }}-key}}
            {{- else if $server.existingSecret }}
            - name: FASTPACA_{{ upper $name }}_KEY
              valueFrom: {secretKeyRef: {name: {{ $server.existingSecret | quote }}, key: {{ $server.existingSecretKey | default (print $name "-key") | quote }}}}
            {{- end }}
            {{- end }}
            {{- if .Values.metrics.token }}
            - name: FASTPACA_METRICS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "fastpaca.name" . }}-metrics, key: metrics-token}}
            {{- end }}
            {{- if .Values.archiver.enabled }}
            - name: FASTPACA_ARCHIVER_ENABLED
              value: "true"
            - name: DATABASE_URL
              valueFrom: {secretKeyRef: {name: {{ include "fastpaca.databaseSecret" . }}, key: {{ include "fastpaca.databaseKey" . }}}}
            {{- end }}
            {{- if $upstream.caSecret }}
            - name: NODE_EXTRA_CA_CERTS
              value: /upstream-ca/ca.crt
            {{- end }}
            {{- if $databaseCa }}
            - name: PGSSLROOTCERT
              value: /database-ca/ca.crt
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            {{- include "fastpaca.tlsVariables" . | nindent 12 }}
            {{- end }}
            {{- range $name, $value := .Values.config }}
            - name: {{ $name }}
              {{- /* Helm reads numbers as floating point: 600 must not become 6e+02. */}}
              value: {{ if kindIs "float64" $value }}{{ toJson $value | quote }}{{ else }}{{ $value | toString | quote }}{{ end }}
            {{- end }}
          {{- with .Values.configSecrets }}
          envFrom:
            {{- range . }}
            - secretRef: {name: {{ . }}}
            {{- end }}
          {{- end }}
          # A member verifies its logs before it listens.
          startupProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ include "fastpaca.scheme" . }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Liveness, not readiness: a member that waits for its peers must not be restarted.
          livenessProbe:
            httpGet: {path: /health/live, port: http, scheme: {{ include "fastpaca.scheme" . }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- /* publishNotReadyAddresses would also lead to pods that are dead, stopping or not yet listening. */}}
          readinessProbe:
            httpGet: {path: "/health/ready{{ if .Values.apps }}?or=answering{{ end }}", port: http, scheme: {{ include "fastpaca.scheme" . }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # The Service needs a moment to remove the pod; the node serves until then.
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            {{- if .Values.tls.existingSecret }}
            - name: tls
              mountPath: /tls
              readOnly: true
            {{- end }}
            {{- if $databaseCa }}
            - name: database-ca
              mountPath: /database-ca
              readOnly: true
            {{- end }}
            {{- if $upstream.caSecret }}
            - name: upstream-ca
              mountPath: /upstream-ca
              readOnly: true
            {{- end }}
            {{- /* No subPath: Kubernetes would not update the file. */}}
            {{- if .Values.auth.keysSecret }}
            - name: keys
              mountPath: /keys
              readOnly: true
            {{- end }}
            {{- if $jwt.jwksSecret }}
            - name: jwks
              mountPath: /jwks
              readOnly: true
            {{- end }}
            {{- if .Values.apps }}
            - name: apps
              mountPath: /apps
              readOnly: true
            {{- end }}
      {{- if or .Values.tls.existingSecret $databaseCa $upstream.caSecret .Values.auth.keysSecret $jwt.jwksSecret .Values.apps }}
      volumes:
        {{- if .Values.tls.existingSecret }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.existingSecret }}
            # 0440 in decimal, because YAML parsers differ on octal numbers.
            defaultMode: 288
        {{- end }}
        {{- if $databaseCa }}
        - name: database-ca
          secret:
            secretName: {{ $databaseCa | quote }}
            # Only this key: the Secret of a database operator may also hold the authority's private key.
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with $upstream.caSecret }}
        - name: upstream-ca
          secret:
            secretName: {{ . | quote }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with .Values.auth.keysSecret }}
        - name: keys
          secret:
            secretName: {{ . | quote }}
            defaultMode: 288
            items: [{key: keys.json, path: keys.json}]
        {{- end }}
        {{- with $jwt.jwksSecret }}
        - name: jwks
          secret:
            secretName: {{ . | quote }}
            items: [{key: jwks.json, path: jwks.json}]
        {{- end }}
        {{- if .Values.apps }}
        - name: apps
          configMap:
            name: {{ include "fastpaca.name" . }}-apps
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "fastpaca.selector" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}

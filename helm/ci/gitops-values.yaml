# For GitOps: only existing Secrets.
image: {repository: registry.example.com/context-store}
auth: {existingSecret: fastpaca-keys}
archiver: {enabled: true, existingSecret: fastpaca-db, existingSecretKey: url}
backup: {enabled: true, existingSecret: fastpaca-backup}
podAntiAffinity: soft
networkPolicy: {enabled: false}

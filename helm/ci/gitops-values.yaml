# For GitOps: only existing Secrets.
auth: {existingSecret: fastpaca-keys}
archiver: {enabled: true, existingSecret: fastpaca-db, existingSecretKey: url}
backup: {enabled: true, existingSecret: fastpaca-backup}
podAntiAffinity: soft
networkPolicy: {enabled: false}

# One member, for a test cluster.
image: {repository: registry.example.com/context-store}
replicas: 1
foundingMembers: 1
auth: {enabled: false}
podAntiAffinity: "off"
podDisruptionBudget: {enabled: false}

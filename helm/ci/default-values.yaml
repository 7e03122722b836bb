# Defaults: three members, generated secrets.
image: {repository: registry.example.com/context-store}

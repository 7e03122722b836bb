# Pull requests for dependencies with known vulnerabilities, and once a month for the rest.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: monthly
    # The lock file pins; a range changes only for a new major version.
    versioning-strategy: increase-if-necessary
    groups:
      minor:
        update-types: [minor, patch]
  - package-ecosystem: docker
    directories: [/, /.github]
    schedule:
      interval: monthly
  - package-ecosystem: docker-compose
    directory: /
    schedule:
      interval: monthly
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly

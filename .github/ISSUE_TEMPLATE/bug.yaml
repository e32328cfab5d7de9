name: Bug report
description: Sluice does something other than documented
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Report vulnerabilities privately, as SECURITY.md describes.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps or the requests that reproduce it.
    validations:
      required: true
  - type: textarea
    id: configuration
    attributes:
      label: Configuration
      description: The relevant part of sluice.yaml. Remove passwords and tokens.
      render: yaml
  - type: textarea
    id: logs
    attributes:
      label: Log output
      render: text
  - type: input
    id: environment
    attributes:
      label: Version and environment
      description: The output of `sluice --version`, and how you run Sluice. If it matters, add the version of Redis or etcd.
      placeholder: 0.3.0, Helm chart, Redis 7.2
    validations:
      required: true

# docs/reference/ansible.md describes these variables.
prometheus_interval_s: 15
prometheus_alertmanagers: []

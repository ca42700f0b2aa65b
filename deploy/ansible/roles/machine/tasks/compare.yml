# Each unit notes the checksums of its files when it starts. Unlike a handler, this outlasts an interrupted run.

- name: Compare the files with those at the start of {{ machine_service }}
  ansible.builtin.command: sha256sum --check --quiet /run/{{ machine_service }}/started.sha256
  register: machine_comparison
  changed_when: false
  failed_when: false
  check_mode: false

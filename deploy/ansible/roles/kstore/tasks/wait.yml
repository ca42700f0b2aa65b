- name: Wait until all brokers are live and all replicas are in sync
  ansible.builtin.command:
    cmd: >-
      /usr/bin/python3 - {{ kstore_release }}/bin/kstore {{ kstore_bootstrap }} {{ kstore_wait_s }}
      {{ groups.kafka | zip(broker_ids) | map('join', '=') | join(' ') }}
    stdin: "{{ lookup('ansible.builtin.file', 'wait_in_sync.py') }}"
  changed_when: false

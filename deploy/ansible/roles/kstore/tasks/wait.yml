- name: Wait until the brokers are live and their replicas are in sync
  ansible.builtin.command:
    cmd: >-
      /usr/bin/python3 - {{ kstore_release }}/bin/kstore {{ kstore_bootstrap }} {{ kstore_wait_s }}
      {{ kstore_wait_scope | default('all') }} {{ kstore_broker_id }}
      {{ groups.kafka | zip(broker_ids) | map('join', '=') | join(' ') }}
    stdin: "{{ lookup('ansible.builtin.file', 'wait_in_sync.py') }}"
  environment: "{{ kstore_client_environment }}"
  changed_when: false

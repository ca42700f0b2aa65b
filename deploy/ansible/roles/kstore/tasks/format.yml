# Under KRaft controllers a broker refuses an empty directory that had the last replica of a partition, unless the
# directory is formatted. This writes the same file as kafka-storage.sh.

- name: Ask the other brokers for the id of the cluster
  ansible.builtin.command: "{{ kstore_release }}/bin/kstore cluster status --json -b {{ kstore_bootstrap }}"
  environment: "{{ kstore_client_environment }}"
  register: kstore_status
  changed_when: false
  failed_when: kstore_status.stdout == ''
  check_mode: false

- name: Format the empty log directories
  ansible.builtin.copy:
    dest: "{{ item }}/meta.properties"
    content: |
      version=1
      cluster.id={{ (kstore_status.stdout | from_json).cluster_id }}
      node.id={{ kstore_broker_id }}
      directory.id={{ random_kafka_uuid }}
    force: false
    owner: kstore
    group: kstore
    mode: "0644"
  loop: "{{ kstore_log_dirs }}"

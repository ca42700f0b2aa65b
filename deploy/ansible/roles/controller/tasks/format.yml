# The features and the users count only in a new cluster. Later the metadata log has them.

- name: Choose the id of the cluster  # noqa: run-once[task] (no play has the strategy free)
  ansible.builtin.set_fact:
    controller_cluster_id: "{{ controller_cluster_ids | first | default(random_kafka_uuid) }}"
  run_once: true

# Java reads the arguments from a file, because other users can see a command line.
- name: Format an empty data directory
  ansible.builtin.command:
    cmd: runuser --user kafka-controller -- bash -c "{{ controller_java }} -Dlog.level=WARN @<(cat)"
    stdin: >-
      kafka.tools.StorageTool format --config /etc/kafka-controller/server.properties
      --cluster-id={{ controller_cluster_id }} --feature streams.version=0
      {% for user in (['admin', 'broker'] if cluster_is_secured | bool else []) %}
      --add-scram SCRAM-SHA-512=[name={{ user }},password={{ cluster_passwords[user] }}]
      {% endfor %}
    chdir: /
    creates: "{{ controller_data_dir }}/meta.properties"
  no_log: "{{ cluster_is_secured | bool }}"

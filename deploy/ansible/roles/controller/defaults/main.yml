# docs/reference/ansible.md describes these variables.
controller_archive: "{{ playbook_dir }}/../../dist/kafka_2.13-4.3.0.tgz"
controller_data_dir: /data/kafka-metadata
controller_heap_mb: 256
controller_properties: {}

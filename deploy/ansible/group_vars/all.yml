# Values that follow from the inventory. Settings belong in the inventory.
machine_address: "{{ private_address | default(ansible_host) | default(inventory_hostname) }}"
zookeeper_addresses: "{{ groups.zookeeper | sort | map('extract', hostvars, 'machine_address') | list }}"
broker_addresses: "{{ groups.kafka | map('extract', hostvars, 'machine_address') | list }}"
broker_ids: "{{ groups.kafka | map('extract', hostvars, 'kstore_broker_id') | map('int') | list }}"
cluster_is_secured: "{{ kstore_secured | default(false) | bool }}"
secrets_dir: "{{ kstore_secrets_dir | default(inventory_dir ~ '/secrets') }}"
# The files of an open cluster do not exist.
cluster_passwords:
  admin: "{{ lookup('ansible.builtin.file', secrets_dir ~ '/admin.password') if cluster_is_secured | bool else '' }}"
  broker: "{{ lookup('ansible.builtin.file', secrets_dir ~ '/broker.password') if cluster_is_secured | bool else '' }}"

cluster_replicas: "{{ [groups.kafka | length, 3] | min }}"
topic_replicas: >-
  {{ (hostvars[groups.kafka | first].kstore_properties | default({})).get('default.replication.factor', cluster_replicas) }}
# For the brokers and for KRaft controllers, which decide on them. A topic with two replicas must survive a restart.
topic_defaults:
  num.partitions: 6
  default.replication.factor: "{{ topic_replicas }}"
  min.insync.replicas: "{{ 2 if topic_replicas | int >= 3 else 1 }}"

cluster_store: "{{ kstore_remote_url | default('') }}"
# KRaft controllers need this key too, because they check the settings of new topics.
store_switch: "{{ {'remote.log.storage.system.enable': true} if cluster_store else {} }}"

cluster_has_kraft: "{{ kstore_kraft | default(false) | bool }}"
# Brokers and controllers share one range of ids, and those of brokers end at 1000.
kraft_node_id: "{{ 1000 + zookeeper_id | default(0) | int }}"
kraft_voter: "{{ kraft_node_id }}@{{ machine_address }}:9093"
kraft_voters: "{{ groups.zookeeper | sort | map('extract', hostvars, 'kraft_voter') | join(',') }}"
# 16 bytes in Base64. The last character has only two of their bits.
random_kafka_uuid: "{{ lookup('ansible.builtin.password', '/dev/null chars=ascii_letters,digits length=21') }}Q"

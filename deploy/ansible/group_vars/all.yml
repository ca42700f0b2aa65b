# Values that follow from the inventory. Settings belong in the inventory.
machine_address: "{{ private_address | default(ansible_host) | default(inventory_hostname) }}"
zookeeper_addresses: "{{ groups.zookeeper | sort | map('extract', hostvars, 'machine_address') | list }}"
broker_addresses: "{{ groups.kafka | map('extract', hostvars, 'machine_address') | list }}"
broker_ids: "{{ groups.kafka | map('extract', hostvars, 'kstore_broker_id') | map('int') | list }}"
cluster_is_secured: "{{ kstore_secured | default(false) | bool }}"
secrets_dir: "{{ kstore_secrets_dir | default(inventory_dir ~ '/secrets') }}"

controller_release: /opt/kafka/{{ controller_archive | basename | splitext | first }}
controller_java: /usr/bin/java -Dlog4j2.configurationFile=/etc/kafka-controller/log4j2.properties -cp '{{ controller_release }}/libs/*'
controller_ids: "{{ groups.zookeeper | sort | map('extract', hostvars, 'kraft_node_id') | map('int') | list }}"

# Known after check.yml. Machines outside of --limit are not inspected.
controller_inspected: >-
  {{ groups.zookeeper | map('extract', hostvars) | selectattr('controller_machine', 'defined')
     | map(attribute='controller_machine') | list }}
controller_cluster_ids: "{{ controller_inspected | map(attribute='cluster_id') | select | unique | list }}"

# The controllers create topics, elect leaders and check rights, so they need these keys of the brokers.
controller_broker_properties: "{{ hostvars[groups.kafka | first].kstore_properties | default({}) }}"
controller_shared_keys:
  - allow.everyone.if.no.acl.found
  - authorizer.class.name
  - auto.leader.rebalance.enable
  - default.replication.factor
  - delete.topic.enable
  - leader.imbalance.check.interval.seconds
  - min.insync.replicas
  - num.partitions
  - super.users
  - unclean.leader.election.enable
controller_shared_properties: >-
  {{ topic_defaults | combine(controller_broker_properties)
     | dict2items | selectattr('key', 'in', controller_shared_keys) | items2dict }}

controller_fixed_properties:
  process.roles: controller
  node.id: "{{ kraft_node_id }}"
  log.dirs: "{{ controller_data_dir }}"
  listeners: CONTROLLER://{{ machine_address }}:9093
  controller.listener.names: CONTROLLER
  controller.quorum.voters: "{{ kraft_voters }}"

controller_secured_properties:
  listener.security.protocol.map: CONTROLLER:SSL
  ssl.client.auth: required
  ssl.keystore.type: PEM
  ssl.keystore.location: /etc/kafka-controller/keystore.pem
  ssl.truststore.type: PEM
  ssl.truststore.location: /etc/kafka-controller/cluster-ca.pem
  authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  super.users: User:CN=kafka-controller;User:CN=kstore;{{ controller_broker_properties['super.users'] | default('User:broker;User:admin') }}

# Later ones win.
controller_all_properties: >-
  {{ controller_shared_properties
     | combine(store_switch, controller_secured_properties if cluster_is_secured | bool else {},
               controller_properties, controller_fixed_properties) }}

# Succeeds if the controllers with the ids after it have just caught up with their leader.
controller_ask: /usr/local/bin/controllers-in-sync

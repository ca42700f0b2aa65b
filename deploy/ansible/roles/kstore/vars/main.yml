kstore_release: /opt/kstore/releases/{{ kstore_choice.name }}
kstore_bootstrap: "{{ broker_addresses | product([':9092']) | map('join') | join(',') }}"

# The playbooks rely on these keys, so kstore_properties cannot change them.
kstore_fixed_properties:
  broker.id: "{{ kstore_broker_id }}"
  log.dirs: "{{ kstore_log_dirs | join(',') }}"

kstore_default_properties:
  listeners: PLAINTEXT://{{ machine_address }}:9092
  # A follower may ask a new leader before that one knows its role. Producers with acks=all then wait for the next try.
  replica.fetch.backoff.ms: 100
  replica.fetch.wait.max.ms: 250
  offsets.topic.replication.factor: "{{ cluster_replicas }}"
  transaction.state.log.replication.factor: "{{ cluster_replicas }}"
  transaction.state.log.min.isr: "{{ 2 if cluster_replicas | int == 3 else 1 }}"
  share.coordinator.state.topic.replication.factor: "{{ cluster_replicas }}"
  share.coordinator.state.topic.min.isr: "{{ 2 if cluster_replicas | int == 3 else 1 }}"

kstore_backend: "{{ kstore_with_kraft if cluster_has_kraft | bool else kstore_with_zookeeper }}"
kstore_with_zookeeper:
  always:
    zookeeper.connect: "{{ zookeeper_addresses | product([':2181']) | map('join') | join(',') }}/kafka"
    group.coordinator.rebalance.protocols: classic,consumer,share
  secured:
    authorizer.class.name: kafka.security.authorizer.AclAuthorizer
    zookeeper.set.acl: true
    zookeeper.ssl.client.enable: true
    zookeeper.ssl.keystore.location: /etc/kstore/keystore.pem
    zookeeper.ssl.truststore.location: /etc/kstore/cluster-ca.pem
kstore_with_kraft:
  always:
    process.roles: broker
    node.id: "{{ kstore_broker_id }}"
    controller.listener.names: CONTROLLER
    controller.quorum.voters: "{{ kraft_voters }}"
  secured:
    authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
    listener.security.protocol.map: CONTROLLER:SSL,SASL_SSL:SASL_SSL

# Later ones win.
kstore_all_properties: >-
  {{ topic_defaults
     | combine(kstore_default_properties, kstore_backend.always,
               store_switch, {'rsm.config.url': cluster_store} if cluster_store else {},
               kstore_secured_properties | combine(kstore_backend.secured) if cluster_is_secured | bool else {},
               {} if kstore_durable | bool else {'kstore.durable': 'false'},
               kstore_properties, kstore_fixed_properties) }}

kstore_secured_properties:
  listeners: SASL_SSL://{{ machine_address }}:9092
  inter.broker.listener.name: SASL_SSL
  ssl.keystore.type: PEM
  ssl.keystore.location: /etc/kstore/keystore.pem
  ssl.truststore.type: PEM
  ssl.truststore.location: /etc/kstore/cluster-ca.pem
  sasl.enabled.mechanisms: SCRAM-SHA-512
  sasl.mechanism.inter.broker.protocol: SCRAM-SHA-512
  listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config: >-
    org.apache.kafka.common.security.scram.ScramLoginModule required
    username="broker" password="{{ cluster_passwords.broker }}";
  super.users: User:broker;User:admin

kstore_store_dirs: "{{ [cluster_store[7:] | urldecode] if cluster_store.startswith('file:///') else [] }}"

kstore_runs_backup: "{{ kstore_backup_url | length > 0 and inventory_hostname == groups.kafka | first }}"
kstore_backup_units: [kstore-backup.service, kstore-backup-check.timer, kstore-backup-check.service]

# For the command `kstore` of a release.
kstore_client_environment: "{{ {'KSTORE_CLIENT_CONFIG': '/etc/kstore/admin.properties'} if cluster_is_secured | bool else {} }}"

kstore_has_expired: "{{ kstore_certificate.stdout | default('') == 'expired' }}"
kstore_is_cut_off: "{{ kstore_machine.is_active and (kstore_restart_now | bool or kstore_has_expired | bool) }}"

# Known after check.yml. Machines outside of --limit are not inspected.
kstore_inspected: >-
  {{ groups.kafka | map('extract', hostvars) | selectattr('kstore_machine', 'defined') | map(attribute='kstore_machine') | list }}
kstore_knows_all: "{{ kstore_inspected | length == groups.kafka | length }}"
kstore_version_of_others: "{{ kstore_inspected | map(attribute='version') | select | list | last | default('') }}"
kstore_is_new_cluster: "{{ kstore_knows_all | bool and kstore_inspected | selectattr('ids_on_disk') | list | length == 0 }}"

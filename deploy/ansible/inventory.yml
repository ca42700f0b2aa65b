# The machines of the cluster. docs/reference/ansible.md lists the variables.
all:
  vars:
    ansible_user: admin
    # Required: true for TLS, logins and ACLs, or false for a cluster that is open to everyone who can reach it.
    # kstore_secured: true
    # kstore_kraft: true
  hosts:
    ansible: {ansible_host: 172.16.0.10, ansible_connection: local}
  children:
    zookeeper:
      hosts:
        zookeeper1: {ansible_host: 172.16.0.11, zookeeper_id: 1}
        zookeeper2: {ansible_host: 172.16.0.12, zookeeper_id: 2}
        zookeeper3: {ansible_host: 172.16.0.13, zookeeper_id: 3}
    kafka:
      hosts:
        kafka1: {ansible_host: 172.16.0.21, kstore_broker_id: 1}
        kafka2: {ansible_host: 172.16.0.22, kstore_broker_id: 2}
        kafka3: {ansible_host: 172.16.0.23, kstore_broker_id: 3}
        # kafka4: {ansible_host: 172.16.0.24, kstore_broker_id: 4}
    prometheus:
      hosts:
        # ansible:

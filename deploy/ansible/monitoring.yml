# Sets up Prometheus if the inventory's group prometheus has a machine. The other playbooks end with this one.

- name: Export the metrics of the machines
  hosts: zookeeper:kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install the node exporter
      ansible.builtin.import_role:
        name: prometheus
        tasks_from: node_exporter
      when: groups.prometheus | default([]) | length > 0

- name: Set up Prometheus
  hosts: prometheus
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install and start
      ansible.builtin.import_role:
        name: prometheus

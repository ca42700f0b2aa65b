# Builds or repairs the cluster. Running services restart one after the other, and only if their files have changed.

- name: Check all machines before any change
  hosts: zookeeper:kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the machines of ZooKeeper
      ansible.builtin.import_role:
        name: zookeeper
        tasks_from: check
      when: "'zookeeper' in group_names and not cluster_has_kraft | bool"

    - name: Check the machines of the KRaft controllers
      ansible.builtin.import_role:
        name: controller
        tasks_from: check
      when: "'zookeeper' in group_names and cluster_has_kraft | bool"

    - name: Check the machines of the brokers
      ansible.builtin.import_role:
        name: kstore
        tasks_from: check
      when: "'kafka' in group_names"

- name: Set up ZooKeeper or the KRaft controllers
  hosts: zookeeper
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install and start
      ansible.builtin.include_role:
        name: "{{ 'controller' if cluster_has_kraft | bool else 'zookeeper' }}"

- name: Apply changes to one member of ZooKeeper, or to one controller
  hosts: zookeeper
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Configure and restart
      ansible.builtin.include_role:
        name: "{{ 'controller' if cluster_has_kraft | bool else 'zookeeper' }}"
        tasks_from: update

- name: Set up the brokers
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install and start
      ansible.builtin.import_role:
        name: kstore
      vars:
        kstore_renews_all: true

- name: Apply changes to one broker
  hosts: restart_first:restart_next:restart_last
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Configure and restart
      ansible.builtin.import_role:
        name: kstore
        tasks_from: update

- name: Check the cluster
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait for all brokers
      ansible.builtin.import_role:
        name: kstore
        tasks_from: report

- name: Set up monitoring
  ansible.builtin.import_playbook: monitoring.yml

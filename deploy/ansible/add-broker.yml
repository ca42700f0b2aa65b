# Sets up a broker that is new in the inventory, and moves its share of the partitions to it: -e broker=kafka4

- name: Add a broker
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the name of the broker
      ansible.builtin.assert:
        that: broker | default('') in ansible_play_hosts_all
        fail_msg: "give -e broker=NAME with a machine of the inventory's group kafka: {{ groups.kafka | join(', ') }}"
        quiet: true

    - name: Check the machines and choose the version
      ansible.builtin.import_role:
        name: kstore
        tasks_from: check

    - name: Check that the version can rebalance
      ansible.builtin.assert:
        that: kstore_chosen_version is not match('0[.]([1-3][.]|4[.]0$)')
        fail_msg: "kstore {{ kstore_chosen_version }} has no `kstore cluster rebalance`: run upgrade.yml first"
        quiet: true
      when: inventory_hostname == broker

    - name: Set up the broker
      when: inventory_hostname == broker
      block:
        - name: Install and start
          ansible.builtin.include_role:
            name: kstore
            tasks_from: main

        - name: Wait for the replicas
          ansible.builtin.include_role:
            name: kstore
            tasks_from: wait

        - name: Move partitions to the broker
          ansible.builtin.include_role:
            name: kstore
            tasks_from: rebalance

- name: Set up monitoring
  ansible.builtin.import_playbook: monitoring.yml

# Installs the newest bundle, or -e kstore_version=VERSION, on one broker after the other. Stops at the first failure.

- name: Check all brokers before any change
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the machines and choose the version
      ansible.builtin.import_role:
        name: kstore
        tasks_from: check
      vars:
        kstore_is_upgrade: true

- name: Install the version beside the running one
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Install, and start brokers that are down
      ansible.builtin.import_role:
        name: kstore

- name: Upgrade one broker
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

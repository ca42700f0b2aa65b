# Sets up an empty machine in the place of a lost one, and waits until it has all its replicas: -e broker=kafka2

- name: Replace a broker
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    # A full disk of another broker must not keep this one from taking its load.
    machine_needs_space: "{{ inventory_hostname == broker }}"
  tasks:
    - name: Check the name of the broker
      ansible.builtin.assert:
        that: broker | default('') in ansible_play_hosts_all
        fail_msg: "give -e broker=NAME with a machine of the inventory's group kafka: {{ groups.kafka | join(', ') }}"
        quiet: true

    - name: Forget the ssh key of the lost machine
      ansible.builtin.known_hosts:
        name: "{{ hostvars[broker].ansible_host | default(broker) }}"
        state: absent
      delegate_to: localhost
      become: false
      when: inventory_hostname == broker

    - name: Check the machines and choose the version
      ansible.builtin.import_role:
        name: kstore
        tasks_from: check

    - name: Set up the broker
      ansible.builtin.include_role:
        name: kstore
        tasks_from: "{{ step }}"
      loop: [main, wait, elect]
      loop_control:
        loop_var: step
      when: inventory_hostname == broker

- name: Set up monitoring
  ansible.builtin.import_playbook: monitoring.yml

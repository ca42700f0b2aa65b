# Sets up an empty machine in the place of a lost one, and waits until it has all its replicas: -e broker=kafka2

- name: Replace a broker
  hosts: kafka
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    # Trouble of another broker must not delay this one.
    kstore_wait_scope: own
    machine_needs_space: "{{ inventory_hostname == broker }}"
  tasks:
    - name: Check the name of the broker
      ansible.builtin.assert:
        that: broker | default('') in ansible_play_hosts_all
        fail_msg: "give -e broker=NAME with a machine of the inventory's group kafka: {{ groups.kafka | join(', ') }}"
        quiet: true

    - name: Try the known ssh key, which a new machine does not have
      ansible.builtin.raw: "true"
      register: contact
      changed_when: false
      ignore_unreachable: true
      any_errors_fatal: false
      when: inventory_hostname == broker

    - name: Forget the ssh key of the lost machine
      ansible.builtin.known_hosts:
        name: "{{ hostvars[broker].ansible_host | default(broker) }}"
        state: absent
      delegate_to: localhost
      become: false
      when: "'Host key verification failed' in contact.msg | default('')"

    - name: Check the machines and choose the version
      ansible.builtin.import_role:
        name: kstore
        tasks_from: check

    - name: Report a machine that is not empty
      ansible.builtin.debug:
        msg: "{{ broker }} already has data, and keeps it"
      when: inventory_hostname == broker and not kstore_machine.has_empty_disk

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

        - name: Let the broker lead its partitions
          ansible.builtin.include_role:
            name: kstore
            tasks_from: elect

- name: Set up monitoring
  ansible.builtin.import_playbook: monitoring.yml

- name: Start the member with its present files
  block:
    - name: Start ZooKeeper
      ansible.builtin.systemd:
        name: zookeeper
        state: "{{ 'restarted' if machine_comparison.rc != 0 else 'started' }}"

    - name: Wait until the member is part of a quorum
      ansible.builtin.command: "{{ zookeeper_ask }} {{ machine_address }}"
      register: zookeeper_mode
      until: zookeeper_mode is success
      retries: 60
      delay: 2
      changed_when: false
  rescue:
    - name: Show the cause
      ansible.builtin.include_role:
        name: machine
        tasks_from: explain
      vars:
        machine_service: zookeeper

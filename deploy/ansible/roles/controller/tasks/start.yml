- name: Start the controller with its present files
  block:
    - name: Start the service
      ansible.builtin.systemd:
        name: kafka-controller
        state: "{{ 'restarted' if machine_comparison.rc != 0 else 'started' }}"

    - name: Wait until the controller has caught up with a leader
      ansible.builtin.command: "{{ controller_ask }} {{ kraft_node_id }}"
      register: controller_quorum
      until: controller_quorum is success
      retries: 20
      delay: 2
      changed_when: false
  rescue:
    - name: Show the cause
      ansible.builtin.include_role:
        name: machine
        tasks_from: explain
      vars:
        machine_service: kafka-controller

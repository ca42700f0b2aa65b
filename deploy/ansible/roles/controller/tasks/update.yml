# For one controller at a time.

- name: Configure the controller
  ansible.builtin.import_tasks: configure.yml

- name: Restart the controller
  when: machine_comparison.rc != 0
  block:
    - name: Check that all controllers are in sync, so that the quorum outlasts the restart
      ansible.builtin.command: "{{ controller_ask }} {{ controller_ids | join(' ') }}"
      register: controller_quorum
      until: controller_quorum is success
      retries: 10
      delay: 2
      changed_when: false

    - name: Start again
      ansible.builtin.import_tasks: start.yml

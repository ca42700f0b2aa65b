# For one member at a time.

- name: Configure the member
  ansible.builtin.import_tasks: configure.yml

- name: Restart the member
  when: machine_comparison.rc != 0
  block:
    - name: Check that all members serve, so that the quorum outlasts the restart
      ansible.builtin.command: "{{ zookeeper_ask }} {{ hostvars[item].machine_address }}"
      loop: "{{ groups.zookeeper }}"
      register: zookeeper_mode
      until: zookeeper_mode is success
      retries: 15
      delay: 2
      changed_when: false

    - name: Start again
      ansible.builtin.import_tasks: start.yml

- name: Write the configuration and the unit
  ansible.builtin.template:
    src: "{{ item | basename }}.j2"
    dest: "{{ item }}"
    mode: "0644"
  loop:
    - /etc/kafka-controller/server.properties
    - /etc/systemd/system/kafka-controller.service

- name: Start the controller with the machine
  ansible.builtin.systemd:
    name: kafka-controller
    enabled: true
    daemon_reload: true

- name: Find out whether a restart is needed
  ansible.builtin.include_role:
    name: machine
    tasks_from: compare
  vars:
    machine_service: kafka-controller

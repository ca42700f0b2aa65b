# Changes nothing. Sets controller_machine for all other tasks of this role.

- name: Check the machine
  ansible.builtin.include_role:
    name: machine
    tasks_from: check
  vars:
    machine_service: kafka-controller
    machine_ports: [9093]
    machine_directories: [/opt/kafka, "{{ controller_data_dir }}"]

- name: Look at the installation
  ansible.builtin.command:
    argv: [/usr/bin/python3, "-", "{{ controller_data_dir }}"]
    stdin: "{{ lookup('ansible.builtin.file', 'describe_machine.py') }}"
  register: controller_description
  changed_when: false
  check_mode: false

- name: Note the installation
  ansible.builtin.set_fact:
    controller_machine: "{{ controller_description.stdout | from_json }}"

- name: Check the archive, the ids and the data
  ansible.builtin.assert:
    that: controller_faults | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ controller_faults }}"
    quiet: true
  vars:
    controller_faults: "{{ lookup('ansible.builtin.template', 'faults.j2') | default('', true) | trim }}"

- name: Check the secrets
  ansible.builtin.include_role:
    name: secrets
    tasks_from: check
  vars:
    secrets_service: kafka-controller
    secrets_has_data: "{{ controller_machine.cluster_id != '' }}"

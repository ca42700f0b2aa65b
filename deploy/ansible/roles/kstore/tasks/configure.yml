- name: Write the configuration
  ansible.builtin.template:
    src: server.properties.j2
    dest: /etc/kstore/server.properties
    group: kstore
    mode: "0640"
    # Version 0.1.0 has no --check.
    validate: "{{ omit if kstore_chosen_version == '0.1.0' else kstore_release ~ '/bin/kstore-server --check %s' }}"

- name: Write the unit
  ansible.builtin.template:
    src: kstore.service.j2
    dest: /etc/systemd/system/kstore.service
    mode: "0644"

- name: Start kstore with the machine
  ansible.builtin.systemd:
    name: kstore
    enabled: true
    daemon_reload: true

- name: Read the link to the current release
  ansible.builtin.stat:
    path: /opt/kstore/current
  register: kstore_link

- name: Find out whether a restart is needed
  ansible.builtin.include_role:
    name: machine
    tasks_from: compare
  vars:
    machine_service: kstore

- name: Install the node exporter
  ansible.builtin.include_role:
    name: machine
    tasks_from: packages
  vars:
    machine_packages: [prometheus-node-exporter]

- name: Start the node exporter
  ansible.builtin.systemd:
    name: prometheus-node-exporter
    enabled: true
    state: started

- name: Install the node exporter
  ansible.builtin.include_role:
    name: machine
    tasks_from: packages
  vars:
    # The exporter asks systemd through dbus whether ZooKeeper or the controller runs.
    machine_packages: [dbus, prometheus-node-exporter]

- name: Start the node exporter
  ansible.builtin.include_tasks: start.yml
  vars:
    prometheus_service: prometheus-node-exporter
    prometheus_port: 9100

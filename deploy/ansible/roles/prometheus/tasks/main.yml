- name: Check the machine
  ansible.builtin.include_role:
    name: machine
    tasks_from: check
  vars:
    machine_service: prometheus
    machine_ports: [9090]
    machine_directories: [/var/lib/prometheus]

- name: Install Prometheus
  ansible.builtin.include_role:
    name: machine
    tasks_from: packages
  vars:
    machine_packages: [prometheus]

- name: Write the alert rules
  ansible.builtin.copy:
    src: "{{ role_path }}/../../../monitoring/alerts.yml"
    dest: /etc/prometheus/kstore-alerts.yml
    mode: "0644"
    validate: promtool check rules %s

- name: Write the configuration
  ansible.builtin.template:
    src: prometheus.yml.j2
    dest: /etc/prometheus/prometheus.yml
    mode: "0644"
    backup: true
    validate: promtool check config %s

- name: Start Prometheus
  ansible.builtin.include_tasks: start.yml
  vars:
    prometheus_service: prometheus
    prometheus_port: 9090

- name: Wait until Prometheus is ready
  ansible.builtin.uri:
    url: http://{{ machine_address }}:9090/-/ready
    use_proxy: false
  register: prometheus_ready
  until: prometheus_ready is success
  retries: 60
  delay: 2

# In every run, because an interrupted run may have changed the files. With equal files it has no effect.
- name: Load the files
  ansible.builtin.systemd:
    name: prometheus
    state: reloaded
  changed_when: false

# Starts prometheus_service on prometheus_port of the private address, because it asks for no password.
- name: Create the directory for the settings of {{ prometheus_service }}
  ansible.builtin.file:
    path: /etc/systemd/system/{{ prometheus_service }}.service.d
    state: directory
    mode: "0755"

- name: Set the address of {{ prometheus_service }}
  ansible.builtin.template:
    src: listen.conf.j2
    dest: /etc/systemd/system/{{ prometheus_service }}.service.d/listen.conf
    mode: "0644"
  register: prometheus_listen

- name: Start {{ prometheus_service }}
  ansible.builtin.systemd:
    name: "{{ prometheus_service }}"
    enabled: true
    daemon_reload: true
    state: "{{ 'restarted' if prometheus_listen is changed else 'started' }}"

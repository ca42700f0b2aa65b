# Gives the broker its new files and starts it with them. Needs compare.yml.

- name: Write the configuration
  ansible.builtin.template:
    src: server.properties.j2
    dest: /etc/kstore/server.properties
    group: kstore
    mode: "0640"
    validate: "{{ kstore_run_as ~ 'root ' ~ kstore_check ~ ' %s' if kstore_has_check | bool else omit }}"

- name: Write the unit
  ansible.builtin.template:
    src: kstore.service.j2
    dest: /etc/systemd/system/kstore.service
    mode: "0644"

- name: Check the configuration as the user of the service
  ansible.builtin.command: "{{ kstore_run_as }}kstore {{ kstore_check }} /etc/kstore/server.properties"
  changed_when: false
  when: kstore_has_check | bool

- name: Make the release the current one
  ansible.builtin.file:
    src: "{{ kstore_release }}"
    dest: /opt/kstore/current
    state: link
    follow: false

- name: Start the broker with its present files
  block:
    # A broker that recovers its logs with the right files continues.
    - name: Start kstore
      ansible.builtin.systemd:
        name: kstore
        enabled: true
        daemon_reload: true
        state: "{{ 'restarted' if kstore_is_outdated | bool else 'started' }}"
      timeout: "{{ kstore_wait_s | int + 120 }}"
  rescue:
    - name: Show the cause
      ansible.builtin.include_role:
        name: machine
        tasks_from: explain
      vars:
        machine_service: kstore

- name: Check that the release accepts the configuration
  ansible.builtin.command: "{{ kstore_release }}/bin/kstore-server --check /etc/kstore/server.properties"
  changed_when: false
  when: kstore_chosen_version != '0.1.0'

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
        state: "{{ 'restarted' if kstore_is_outdated | bool else 'started' }}"
      timeout: "{{ kstore_wait_s | int + 120 }}"
  rescue:
    - name: Show the cause
      ansible.builtin.include_role:
        name: machine
        tasks_from: explain
      vars:
        machine_service: kstore

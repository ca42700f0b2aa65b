# Gives the broker its new files and starts it with them. Needs compare.yml.

- name: Write the new configuration beside the present one
  ansible.builtin.template:
    src: server.properties.j2
    dest: /etc/kstore/server.properties.new
    group: kstore
    mode: "0640"
  diff: false

- name: Check the new configuration as the user of the service
  ansible.builtin.command: >-
    systemd-run --quiet --wait --pipe --collect --property=EnvironmentFile=-/etc/kstore/environment --uid=kstore
    {{ kstore_release }}/bin/kstore-server --check /etc/kstore/server.properties.new
  changed_when: false

- name: Store the users that brokers and playbooks need
  ansible.builtin.include_tasks: users.yml
  when: cluster_is_secured | bool and not cluster_has_kraft | bool and (not kstore_machine.is_active or kstore_is_cut_off | bool)

- name: Write the unit
  ansible.builtin.template:
    src: kstore.service.j2
    dest: /etc/systemd/system/kstore.service
    mode: "0644"

# One task, because the present release may refuse the new configuration.
- name: Make the configuration and the release the current ones
  ansible.builtin.shell: |
    set -e
    sync /etc/kstore/server.properties.new /etc/systemd/system/kstore.service
    mv /etc/kstore/server.properties.new /etc/kstore/server.properties
    ln --symbolic --force --no-target-directory {{ kstore_release }} /opt/kstore/current
  changed_when: true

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

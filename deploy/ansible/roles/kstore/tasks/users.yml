# Writes to ZooKeeper, because a broker accepts no client before the first user exists.

- name: Store the passwords
  ansible.builtin.command:
    cmd: "{{ kstore_release }}/bin/kstore users add {{ item }} --timeout 60 --server-config /etc/kstore/server.properties.new"
    stdin: "{{ cluster_passwords[item] }}"
  loop: [broker, admin]
  register: kstore_users
  changed_when: true
  failed_when: false
  no_log: true

- name: Report a failure without the password
  ansible.builtin.assert:
    that: kstore_users.results | rejectattr('rc', '==', 0) | list | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ kstore_users.results | map(attribute='stderr') | select | unique | join(' ') }}"
    quiet: true

# With ZooKeeper, a broker lists the only replicas that it lacks at its startup, and keeps them offline.

- name: Look for partitions that the broker has lost
  ansible.builtin.find:
    paths: "{{ kstore_log_dirs }}"
    patterns: .kstore_lost
    hidden: true
  register: kstore_lost

- name: Give up their records while the broker is stopped
  when: kstore_lost.matched > 0
  block:
    - name: Stop the broker for the repair
      ansible.builtin.systemd:
        name: kstore
        state: stopped

    - name: Create the lost partitions without records
      ansible.builtin.command: "{{ kstore_release }}/bin/kstore log repair {{ item | quote }} --give-up --execute"
      loop: "{{ kstore_lost.files | map(attribute='path') | map('dirname') | list }}"
      changed_when: true
  always:
    - name: Start the broker after the repair
      ansible.builtin.systemd:
        name: kstore
        state: started
      timeout: "{{ kstore_wait_s | int + 120 }}"

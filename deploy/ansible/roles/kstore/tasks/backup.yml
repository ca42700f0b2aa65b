# The first broker of the inventory runs the backup of the cluster, and checks it every five minutes.

- name: Run the backup
  when: kstore_runs_backup | bool
  block:
    - name: Write the units of the backup
      ansible.builtin.template:
        src: "{{ item }}.j2"
        dest: /etc/systemd/system/{{ item }}
        mode: "0644"
      loop: "{{ kstore_backup_units }}"
      register: kstore_backup_files

    - name: Start the backup and its check
      ansible.builtin.systemd:
        name: "{{ item }}"
        enabled: true
        daemon_reload: true
        state: "{{ 'restarted' if kstore_backup_files.changed else 'started' }}"
      loop: "{{ kstore_backup_units[:2] }}"
      when: not (ansible_check_mode and kstore_backup_files.changed)

    - name: Wait for a point  # noqa: command-instead-of-module (the check runs once, and its status is the result)
      ansible.builtin.command: systemctl start kstore-backup-check.service
      register: kstore_backup_check
      until: kstore_backup_check.rc == 0
      retries: 20
      delay: 3
      changed_when: false
      failed_when: false
      when: not ansible_check_mode

    - name: Report a backup that has no complete point yet
      ansible.builtin.debug:
        msg: >-
          The backup is not current yet. Its first copy may still be running:
          see `journalctl -u 'kstore-backup*'` on {{ inventory_hostname }}.
      when: kstore_backup_check.rc | default(0) != 0

- name: Remove a backup that this machine no longer runs
  ansible.builtin.shell: |
    set -e
    cd /etc/systemd/system
    systemctl disable --now {{ kstore_backup_units[:2] | join(' ') }}
    systemctl reset-failed kstore-backup-check.service || true
    rm {{ kstore_backup_units | reverse | join(' ') }}
    systemctl daemon-reload
  args:
    removes: /etc/systemd/system/kstore-backup.service
  when: not kstore_runs_backup | bool

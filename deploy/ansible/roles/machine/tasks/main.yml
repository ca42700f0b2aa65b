- name: Install packages
  ansible.builtin.import_tasks: packages.yml

# The services log to the journal, which rotates its files itself.
- name: Limit the size of the journal
  ansible.builtin.lineinfile:
    path: /etc/systemd/journald.conf
    regexp: ^#?SystemMaxUse=
    line: SystemMaxUse={{ machine_journal_size }}
  notify: Restart the journal

- name: Apply the limit before a later task can fail
  ansible.builtin.meta: flush_handlers

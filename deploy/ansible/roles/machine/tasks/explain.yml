# Ends the run after a failure of machine_service.

- name: Read the log of {{ machine_service }}
  ansible.builtin.command: journalctl --unit {{ machine_service }} --lines 25 --output cat --no-pager
  register: machine_journal
  changed_when: false

- name: Stop the run
  ansible.builtin.fail:
    msg: |-
      {{ inventory_hostname }}: {{ machine_service }} does not become ready. The end of its log:
      {{ machine_journal.stdout }}

# It also waits for the moves of an earlier run, and elects the preferred leaders.
- name: Spread the partitions over all brokers
  ansible.builtin.command: /usr/local/bin/kstore cluster rebalance --execute --wait {{ kstore_wait_s }} --json
  register: kstore_moves
  changed_when: "'nothing to do' not in kstore_moves.stderr"

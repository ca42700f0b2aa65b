- name: Elect the preferred leaders
  ansible.builtin.command: /usr/local/bin/kstore topics elect preferred
  register: kstore_election
  failed_when: kstore_election.rc != 0 and 'preferred replica is not' not in kstore_election.stderr
  until: kstore_election is success
  retries: 5
  delay: 2
  changed_when: "'elected' in kstore_election.stdout"

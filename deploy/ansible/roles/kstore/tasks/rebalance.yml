# A partition that is being moved has additional replicas, and a new plan would keep that number.
- name: Wait for the moves of an earlier run
  ansible.builtin.command: /usr/local/bin/kstore topics reassign --list --json
  register: kstore_moving
  until: kstore_moving is success and kstore_moving.stdout == ''
  retries: "{{ kstore_wait_s | int // 5 + 1 }}"
  delay: 5
  changed_when: false

- name: List the topics
  ansible.builtin.command: /usr/local/bin/kstore topics list --internal --json
  register: kstore_listing
  changed_when: false

# Each topic is spread by itself, or the new broker might get only partitions of idle topics. Topics with fewer
# partitions than brokers can only be spread together.
- name: Spread the partitions over all brokers
  ansible.builtin.command: >-
    /usr/local/bin/kstore topics reassign --brokers {{ broker_ids | join(',') }}
    --execute --wait {{ kstore_wait_s }} --json -- {{ item }}
  loop: "{{ [kstore_large, kstore_small | join(' ')] | flatten | select | list }}"
  vars:
    kstore_topics: "{{ kstore_listing.stdout_lines | map('from_json') | list }}"
    kstore_large: "{{ kstore_topics | selectattr('partitions', '>=', broker_ids | length) | map(attribute='topic') | list }}"
    kstore_small: "{{ kstore_topics | map(attribute='topic') | reject('in', kstore_large) | list }}"
  register: kstore_moves
  when: kstore_moves | default({}) is not failed
  changed_when: kstore_moves.stdout != ''

- name: Ask the other brokers what the empty disk has lost (kstore_accept_data_loss skips this)
  ansible.builtin.command: "{{ kstore_release }}/bin/kstore cluster status --json -b {{ kstore_bootstrap }}"
  environment: "{{ kstore_client_environment }}"
  register: kstore_status
  changed_when: false
  failed_when: kstore_status.stdout == '' or (kstore_status.stdout | from_json).controller is none
  until: kstore_status is not failed
  retries: 10
  delay: 3
  check_mode: false

- name: Check that other brokers have all records of the lost disk
  ansible.builtin.assert:
    that: kstore_endangered | length == 0
    fail_msg: >-
      {{ inventory_hostname }}: its disk is empty, but it had the only in-sync replica of
      {% for each in kstore_endangered %}{{ each.topic }}-{{ each.partition }}{{ '.' if loop.last else ', ' }}{% endfor %}
      Bring the disk back, or continue with -e kstore_accept_data_loss=true
    quiet: true
  vars:
    kstore_failing: "{{ (kstore_status.stdout | from_json).partitions }}"
    # KRaft controllers also take the last member out of an ISR.
    kstore_endangered: >-
      {{ kstore_failing | selectattr('isr', 'in', [[kstore_broker_id | int], []])
         | selectattr('replicas', 'contains', kstore_broker_id | int) | list }}

- name: Check the machine
  ansible.builtin.include_role:
    name: machine
    tasks_from: check
  vars:
    machine_service: zookeeper
    machine_ports: [2181, 2888, 3888]
    machine_directories: ["{{ zookeeper_data_dir }}"]

- name: Look for a KRaft controller
  ansible.builtin.stat:
    path: /etc/kafka-controller/server.properties
  register: zookeeper_controller

- name: Check that the cluster keeps its kind of controllers
  ansible.builtin.assert:
    that: not zookeeper_controller.stat.exists
    fail_msg: "{{ inventory_hostname }}: its cluster was built with kstore_kraft: true, and no playbook can change that"
    quiet: true

- name: Read the present data directory and id
  ansible.builtin.shell: >-
    directory=$(sed -n s/^dataDir=//p /etc/zookeeper/zoo.cfg) && test -d "$directory/version-2"
    && echo "$directory" && cat "$directory/myid"
  register: zookeeper_present
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the member keeps its data and its id
  ansible.builtin.assert:
    that: zookeeper_present.rc != 0 or zookeeper_present.stdout_lines == [zookeeper_data_dir, zookeeper_id | string]
    fail_msg: >-
      {{ inventory_hostname }}: zookeeper_data_dir and zookeeper_id must stay
      {{ zookeeper_present.stdout_lines | join(' and ') }} as long as that directory has data
    quiet: true

- name: Look for data and for the present members
  ansible.builtin.shell: |
    data={{ zookeeper_data_dir | quote }}/version-2
    if [ ! -d "$data" ]; then echo empty; elif ls "$data"/log.* >&2; then echo metadata; else echo unused; fi
    grep -s ^server /etc/zookeeper/zoo.cfg
  register: zookeeper_data
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the members stay the same
  ansible.builtin.assert:
    that: zookeeper_data.stdout_lines[0] != 'metadata' or zookeeper_old_ids in [[], zookeeper_new_ids]
    fail_msg: "{{ inventory_hostname }}: ZooKeeper has the members {{ zookeeper_old_ids }}, and no playbook can change them"
    quiet: true
  vars:
    zookeeper_old_ids: "{{ zookeeper_data.stdout | regex_findall('server.([0-9]+)=') | map('int') | sort }}"
    zookeeper_new_ids: "{{ groups.zookeeper | map('extract', hostvars, 'zookeeper_id') | map('int') | sort }}"

- name: Check that empty members cannot outvote the metadata
  ansible.builtin.assert:
    that: >-
      zookeeper_states | select('==', 'empty') | list | length * 2 <= groups.zookeeper | length
      or (zookeeper_states | length == groups.zookeeper | length and 'metadata' not in zookeeper_states)
    fail_msg: >-
      {{ inventory_hostname }}: most members of ZooKeeper are empty, and would replace the data of the others.
      Copy {{ zookeeper_data_dir }}/version-2 from a member that has it to this machine first
    quiet: true
  vars:
    zookeeper_states: >-
      {{ groups.zookeeper | map('extract', hostvars) | selectattr('zookeeper_data', 'defined')
         | map(attribute='zookeeper_data.stdout_lines') | map('first') | list }}
  when: zookeeper_data.stdout_lines[0] == 'empty'

- name: Check that Java can open the data directory
  ansible.builtin.assert:
    that: zookeeper_data_dir is match('[ -~]+$')
    fail_msg: "{{ inventory_hostname }}: zookeeper_data_dir may have only ASCII characters"
    quiet: true

- name: Check the secrets
  ansible.builtin.include_role:
    name: secrets
    tasks_from: check
  vars:
    secrets_service: zookeeper
    secrets_has_data: "{{ zookeeper_present.rc == 0 }}"

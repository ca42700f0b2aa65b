- name: Check the machine
  ansible.builtin.include_role:
    name: machine
    tasks_from: check
  vars:
    machine_service: zookeeper
    machine_ports: [2181, 2888, 3888]
    machine_directories: ["{{ zookeeper_data_dir }}"]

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

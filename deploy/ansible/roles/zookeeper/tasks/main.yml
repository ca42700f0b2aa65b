# Installs ZooKeeper and starts members that do not serve. update.yml changes the others.

- name: Prepare the machine
  ansible.builtin.include_role:
    name: machine
  vars:
    machine_package: zookeeper

- name: Create the data directory
  ansible.builtin.file:
    path: "{{ zookeeper_data_dir }}"
    state: directory
    owner: zookeeper
    group: zookeeper
    # The operator may have copied data here.
    recurse: "{{ zookeeper_present.rc != 0 }}"
    mode: u+rwX

- name: Ask whether the member serves
  ansible.builtin.command: "{{ zookeeper_ask }} {{ machine_address }}"
  register: zookeeper_state
  changed_when: false
  failed_when: false
  check_mode: false

- name: Start the member
  ansible.builtin.include_tasks: "{{ zookeeper_step }}"
  loop: [configure.yml, start.yml]
  loop_control:
    loop_var: zookeeper_step
  when: zookeeper_state.rc != 0

- name: Write the id, the configuration and the unit
  ansible.builtin.template:
    src: "{{ item | basename }}.j2"
    dest: "{{ item }}"
    mode: "0644"
  loop:
    - "{{ zookeeper_data_dir }}/myid"
    - /etc/zookeeper/zoo.cfg
    - /etc/systemd/system/zookeeper.service

- name: Start ZooKeeper with the machine
  ansible.builtin.systemd:
    name: zookeeper
    enabled: true
    daemon_reload: true

- name: Find out whether a restart is needed
  ansible.builtin.include_role:
    name: machine
    tasks_from: compare
  vars:
    machine_service: zookeeper

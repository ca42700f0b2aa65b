# Installs ZooKeeper and starts members that do not serve. update.yml changes the others.

- name: Prepare the machine
  ansible.builtin.include_role:
    name: machine
  vars:
    # Not the package zookeeper, because it adds only scripts and needs the Java for desktops, with GTK and Mesa.
    machine_packages: [default-jre-headless, libzookeeper-java, openssl]

- name: Create the user
  ansible.builtin.user:
    name: zookeeper
    system: true
    create_home: false
    shell: /usr/sbin/nologin

- name: Create the directory of the configuration
  ansible.builtin.file:
    path: /etc/zookeeper
    state: directory
    mode: "0755"

- name: Install the certificates
  ansible.builtin.include_role:
    name: secrets
  vars:
    secrets_service: zookeeper
  when: cluster_is_secured | bool

- name: Install the command zkCli.sh
  ansible.builtin.template:
    src: zkCli.sh.j2
    dest: /usr/local/bin/zkCli.sh
    mode: "0755"

- name: Create the data directory
  ansible.builtin.file:
    path: "{{ zookeeper_data_dir }}"
    state: directory
    owner: zookeeper
    group: zookeeper
    # The operator may have copied data here.
    recurse: "{{ zookeeper_present.rc != 0 }}"
    # The data of a secured cluster contains the credentials of its users.
    mode: "{{ 'u+rwX,o-rwx' if cluster_is_secured | bool else 'u+rwX' }}"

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

# Installs Kafka and starts controllers that do not serve. update.yml changes the others.

- name: Prepare the machine
  ansible.builtin.include_role:
    name: machine
  vars:
    machine_packages: [default-jre-headless]

- name: Create the user
  ansible.builtin.user:
    name: kafka-controller
    system: true
    create_home: false
    shell: /usr/sbin/nologin

- name: Create the directories of the configuration and the release
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    mode: "0755"
  loop: [/etc/kafka-controller, "{{ controller_release }}"]

- name: Create the data directory
  ansible.builtin.file:
    path: "{{ controller_data_dir }}"
    state: directory
    owner: kafka-controller
    group: kafka-controller
    mode: "0750"

- name: Install the certificates
  ansible.builtin.include_role:
    name: secrets
  vars:
    secrets_service: kafka-controller
  when: cluster_is_secured | bool

- name: Install the release
  ansible.builtin.import_tasks: install.yml

- name: Ask whether the controller serves
  ansible.builtin.shell: test -d /run/kafka-controller && {{ controller_ask }} {{ kraft_node_id }}
  register: controller_state
  changed_when: false
  failed_when: false
  check_mode: false

- name: Start the controller
  ansible.builtin.include_tasks: "{{ controller_step }}"
  loop: [configure.yml, format.yml, start.yml]
  loop_control:
    loop_var: controller_step
  when: controller_state.rc != 0

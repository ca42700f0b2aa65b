# Installs kstore and starts brokers that do not run. update.yml changes the others.

- name: Prepare the machine
  ansible.builtin.include_role:
    name: machine
  vars:
    machine_package: python3-venv

- name: Create the user
  ansible.builtin.user:
    name: kstore
    system: true
    home: /nonexistent
    create_home: false
    shell: /usr/sbin/nologin

- name: Create the directory of the configuration
  ansible.builtin.file:
    path: /etc/kstore
    state: directory
    mode: "0755"

- name: Create the log directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: kstore
    group: kstore
    mode: "0750"
  loop: "{{ kstore_log_dirs }}"

- name: Set up the kernel
  ansible.builtin.import_tasks: kernel.yml

- name: Install the release
  ansible.builtin.import_tasks: install.yml

- name: Ask whether the broker runs
  ansible.builtin.systemd:
    name: kstore
  register: kstore_service

- name: Start the broker
  when: kstore_service.status.ActiveState != 'active'
  block:
    - name: Protect partitions from an empty disk
      ansible.builtin.import_tasks: empty_disk.yml
      when: kstore_machine.broker_ids | length == 0 and not kstore_accept_data_loss | bool

    - name: Configure
      ansible.builtin.import_tasks: configure.yml

    - name: Start
      ansible.builtin.import_tasks: start.yml

- name: Find the controller
  ansible.builtin.command: /usr/local/bin/kstore cluster status --json
  register: kstore_status
  changed_when: false
  failed_when: false
  check_mode: false

# Then the controller changes only once while all brokers restart.
- name: Put the controller last in the order of restarts
  ansible.builtin.group_by:
    key: restart_{{ 'last' if (kstore_status.stdout | default('{}', true) | from_json).get('controller') == kstore_broker_id | int else 'first' }}
  changed_when: false

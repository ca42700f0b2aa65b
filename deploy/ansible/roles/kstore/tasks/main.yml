# Installs kstore and starts brokers that do not run or are cut off. update.yml changes the others.

- name: Prepare the machine
  ansible.builtin.include_role:
    name: machine
  vars:
    # systemd-run needs dbus to wait for the check of the configuration. The broker trusts the machine's authorities.
    machine_packages: "{{ ['ca-certificates', 'dbus'] + (['python3-venv'] if kstore_choice.python == '/usr/bin/python3' else []) }}"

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

- name: Ask whether the certificate of the running broker has expired
  ansible.builtin.command:
    cmd: /usr/bin/python3 - {{ machine_address }} 9092 /etc/kstore/cluster-ca.pem
    stdin: "{{ lookup('ansible.builtin.file', 'has_expired.py') }}"
  register: kstore_certificate
  changed_when: false
  check_mode: false
  when: cluster_is_secured | bool and kstore_machine.is_active

# Brokers that restart one at a time, or beside others with expired certificates, could not reach those others.
- name: Check that this run can renew all expired certificates
  ansible.builtin.assert:
    that: kstore_renews_all | default(false) and ansible_limit is not defined
    fail_msg: The certificate of {{ inventory_hostname }} has expired. First run site.yml, without --limit.
    quiet: true
  when: kstore_has_expired | bool and not kstore_restart_now | bool

- name: Install the secrets
  when: cluster_is_secured | bool
  block:
    - name: Install the certificates
      ansible.builtin.include_role:
        name: secrets
      vars:
        secrets_service: kstore

    - name: Write the login of the command kstore
      ansible.builtin.template:
        src: admin.properties.j2
        dest: /etc/kstore/admin.properties
        mode: "0600"
      diff: false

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

- name: Find out whether a restart is needed
  ansible.builtin.import_tasks: compare.yml

# start.yml does this for the others.
- name: Enable a broker that keeps running
  ansible.builtin.systemd:
    name: kstore
    enabled: true
  when: kstore_machine.is_active and not kstore_is_outdated | bool

# No status can permit these restarts, and a restarted broker could not reach the others. So they restart together.
- name: Restart a broker that is cut off
  when: kstore_is_cut_off | bool
  block:
    - name: Note that the broker needs a restart
      ansible.builtin.set_fact:
        kstore_is_outdated: true

    - name: Start again at once
      ansible.builtin.include_tasks: start.yml

    - name: Note that the broker has its present files
      ansible.builtin.set_fact:
        kstore_is_outdated: false

# Brokers with data start first, because they know what an empty disk has lost.
- name: Start the broker with its data
  ansible.builtin.include_tasks: start.yml
  when: not kstore_machine.is_active and not kstore_machine.has_empty_disk

- name: Start the broker with an empty disk
  when: not kstore_machine.is_active and kstore_machine.has_empty_disk
  block:
    - name: Protect partitions from an empty disk
      ansible.builtin.import_tasks: empty_disk.yml
      when: not kstore_is_new_cluster | bool and not kstore_accept_data_loss | bool

    - name: Give up the records of the lost disk
      ansible.builtin.import_tasks: format.yml
      when: not kstore_is_new_cluster | bool and kstore_accept_data_loss | bool and cluster_has_kraft | bool

    - name: Start
      ansible.builtin.include_tasks: start.yml

- name: Give up the only replicas of a lost disk
  ansible.builtin.include_tasks: give_up.yml
  when: kstore_accept_data_loss | bool and not cluster_has_kraft | bool

- name: Find the controller
  ansible.builtin.command: /usr/local/bin/kstore cluster status --json
  register: kstore_status
  changed_when: false
  failed_when: false
  check_mode: false

# A broker that is out of sync is first, because the others wait for it. The controller is last, so that it changes once.
- name: Choose the place in the order of restarts
  ansible.builtin.group_by:
    key: restart_{{ 'first' if not kstore_row.alive or kstore_row.out_of_sync else 'last' if kstore_row.controls else 'next' }}
  vars:
    kstore_row: >-
      {{ (kstore_status.stdout | default('{}', true) | from_json).get('brokers', [])
         | selectattr('broker', '==', kstore_broker_id | int) | list | first | default({'alive': false}) }}
  # Hosts join a group as they finish this task. One at a time, they keep the order of the inventory.
  throttle: 1
  changed_when: false

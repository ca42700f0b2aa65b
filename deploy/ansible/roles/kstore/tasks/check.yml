# Changes nothing. Sets kstore_machine, kstore_chosen_version and kstore_choice for all other tasks of this role.

- name: Check the machine
  ansible.builtin.include_role:
    name: machine
    tasks_from: check
  vars:
    machine_service: kstore
    machine_ports: [9092, 9308]
    machine_directories: "{{ ['/opt/kstore'] + kstore_log_dirs }}"

- name: Look at the installation
  ansible.builtin.command:
    argv: "{{ ['/usr/bin/python3', '-'] + kstore_log_dirs }}"
    stdin: "{{ lookup('ansible.builtin.file', 'describe_machine.py') }}"
  register: kstore_description
  changed_when: false
  check_mode: false

- name: Look at the Python that the inventory names
  ansible.builtin.command:
    argv: ["{{ kstore_python }}", -I, "-"]
    stdin: "{{ lookup('ansible.builtin.file', 'describe_python.py') }}"
  register: kstore_python_description
  changed_when: false
  failed_when: false
  check_mode: false
  when: kstore_python | length > 0

- name: Note the installation and the bundles
  ansible.builtin.set_fact:
    kstore_machine: "{{ kstore_description.stdout | from_json }}"
    kstore_bundle_names: >-
      {{ query('ansible.builtin.lines', 'ls -v ' ~ kstore_bundles | quote ~ ' || true')
         | select('match', 'kstore-[^-]+-cp3[0-9]+-[a-z0-9_]+$') | list }}
    kstore_bundles_with_python: >-
      {{ query('ansible.builtin.lines', 'ls -d ' ~ kstore_bundles | quote ~ '/kstore-*-*-*/python 2> /dev/null || true')
         | map('dirname') | map('basename') | list }}
    kstore_given_python: >-
      {{ {} if not kstore_python
         else kstore_python_description.stdout | from_json | combine({'path': kstore_python})
           if kstore_python_description.rc == 0 and kstore_python_description.stdout.startswith('{')
         else {'path': kstore_python, 'tag': '', 'fault': 'does not start as a Python 3.14 or newer'} }}

# Only an upgrade changes the version of a broker. A new broker gets the version of the others.
- name: Choose the version
  ansible.builtin.set_fact:
    kstore_chosen_version: >-
      {{ kstore_version or (kstore_newest if kstore_is_upgrade | default(false)
                            else kstore_machine.version or kstore_version_of_others or kstore_newest) }}
  vars:
    kstore_newest: "{{ kstore_bundle_names[-1].split('-')[1] if kstore_bundle_names else '' }}"

- name: Choose the bundle and the Python
  ansible.builtin.set_fact:
    kstore_choice: >-
      {{ kstore_machine
         | kstore_choose_release(kstore_chosen_version, kstore_bundle_names, kstore_bundles_with_python, kstore_given_python) }}

- name: Check the bundle, the id and the log directories
  ansible.builtin.assert:
    that: kstore_faults | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ kstore_faults }}"
    quiet: true
  vars:
    kstore_faults: "{{ lookup('ansible.builtin.template', 'faults.j2') | default('', true) | trim }}"

- name: Check the secrets
  ansible.builtin.include_role:
    name: secrets
    tasks_from: check
  vars:
    secrets_service: kstore
    secrets_has_data: "{{ kstore_machine.version != '' and kstore_machine.ids_on_disk | length > 0 }}"

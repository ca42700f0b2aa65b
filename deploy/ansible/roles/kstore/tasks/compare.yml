# Changes nothing. Sets kstore_is_outdated.

- name: Compare the configuration and the unit with the inventory
  ansible.builtin.template:
    src: "{{ item.path | basename }}.j2"
    dest: "{{ item.path }}"
    mode: "{{ item.mode }}"
  loop:
    - {path: /etc/kstore/server.properties, mode: "0640"}
    - {path: /etc/systemd/system/kstore.service, mode: "0644"}
  check_mode: true
  diff: "{{ ansible_diff_mode and not cluster_is_secured | bool }}"
  register: kstore_files

- name: Compare the files with those of the running broker
  ansible.builtin.include_role:
    name: machine
    tasks_from: compare
  vars:
    machine_service: kstore

- name: Read the link to the current release
  ansible.builtin.stat:
    path: /opt/kstore/current
  register: kstore_link

- name: Note whether a restart is needed
  ansible.builtin.set_fact:
    kstore_is_outdated: >-
      {{ kstore_files is changed or machine_comparison.rc != 0
         or kstore_link.stat.lnk_target | default('') != kstore_release }}

# Changes nothing. Needs machine_service, machine_ports and machine_directories.

- name: Check the inventory  # noqa: run-once[task] (no play has the strategy free)
  ansible.builtin.assert:
    that: machine_faults | length == 0
    fail_msg: "{{ machine_faults }}"
    quiet: true
  run_once: true
  vars:
    machine_faults: "{{ lookup('ansible.builtin.template', 'inventory_faults.j2') | default('', true) | trim }}"

# No module, because modules need Python and space on the disk.
- name: Check Python, disks and ports
  ansible.builtin.raw: "{{ lookup('ansible.builtin.template', 'check.sh.j2') }}"
  register: machine_check
  changed_when: false
  check_mode: false

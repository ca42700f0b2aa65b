# Changes nothing. Needs secrets_service, and secrets_has_data: the service is configured and has run.

- name: Read the authority that the machine trusts
  ansible.builtin.command: cat /etc/{{ secrets_service }}/cluster-ca.pem
  register: secrets_authority
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the cluster stays open or secured
  ansible.builtin.assert:
    that: not secrets_has_data | bool or (secrets_authority.rc == 0) == cluster_is_secured | bool
    fail_msg: >-
      {{ inventory_hostname }}: its cluster was built with kstore_secured: {{ (secrets_authority.rc == 0) | lower }},
      and no playbook can change that
    quiet: true

# A new authority would cut each restarted machine off from the others.
- name: Check that the secrets are those of this cluster
  ansible.builtin.assert:
    that: >-
      secrets_authority.stdout == lookup('ansible.builtin.file', secrets_dir ~ '/ca.pem', errors='ignore')
      or secrets_authority.stdout == lookup('ansible.builtin.file', secrets_dir ~ '/ca.previous.pem', errors='ignore')
    fail_msg: >-
      {{ inventory_hostname }}: {{ secrets_dir }} does not have the secrets of this cluster. Restore the directory, or
      set kstore_secrets_dir
    quiet: true
  when: cluster_is_secured | bool and secrets_authority.rc == 0

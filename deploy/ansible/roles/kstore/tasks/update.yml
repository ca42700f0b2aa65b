# For one broker at a time. Needs main.yml.

- name: Restart the broker
  when: kstore_machine.is_active and kstore_is_outdated | bool
  block:
    - name: Wait until the cluster can do without this broker
      ansible.builtin.import_tasks: wait.yml
      vars:
        kstore_wait_scope: others

    - name: Start again
      ansible.builtin.import_tasks: start.yml

    - name: Wait until the broker has caught up
      ansible.builtin.import_tasks: wait.yml

    - name: Give the broker its partitions back
      ansible.builtin.import_tasks: elect.yml

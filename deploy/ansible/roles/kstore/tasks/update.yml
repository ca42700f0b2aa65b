# For one broker at a time.

- name: Configure the broker
  ansible.builtin.import_tasks: configure.yml

- name: Restart the broker
  when: kstore_is_outdated | bool
  block:
    - name: Wait until the cluster can do without this broker
      ansible.builtin.import_tasks: wait.yml

    - name: Start again
      ansible.builtin.import_tasks: start.yml

    - name: Wait until the broker has caught up
      ansible.builtin.import_tasks: wait.yml

    - name: Give the broker its partitions back
      ansible.builtin.import_tasks: elect.yml

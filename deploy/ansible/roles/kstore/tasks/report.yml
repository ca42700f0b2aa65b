- name: Wait for the cluster
  ansible.builtin.import_tasks: wait.yml
  when: inventory_hostname == ansible_play_hosts | first

- name: Initialize the remote storage
  ansible.builtin.include_tasks: store.yml
  when: cluster_store | length > 0 and inventory_hostname == ansible_play_hosts | first

- name: Set up the backup
  ansible.builtin.import_tasks: backup.yml

- name: Show the version and the address for clients
  ansible.builtin.debug:
    msg: kstore {{ kstore_chosen_version }} on {{ machine_address }}:9092

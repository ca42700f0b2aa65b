# Gives a machine its key store and the authority. Needs secrets_service, which is also the name of the user and the
# subject of the certificate. So all brokers have one identity towards ZooKeeper, each with a key of its own.

- name: Make the missing secrets, and a certificate that is about to expire
  ansible.builtin.command:
    argv:
      - sh
      - "{{ role_path }}/files/make_secrets.sh"
      - "{{ secrets_dir }}"
      - "{{ inventory_hostname }}"
      - "{{ secrets_service }}"
      - "{{ machine_address }}"
  delegate_to: localhost
  become: false
  register: secrets_made
  changed_when: secrets_made.stdout != ''

- name: Copy the authority and the key store
  ansible.builtin.copy:
    src: "{{ secrets_dir }}/{{ item.source }}"
    dest: /etc/{{ secrets_service }}/{{ item.name }}
    group: "{{ secrets_service }}"
    mode: "{{ item.mode }}"
  diff: false
  loop:
    - {source: ca.pem, name: cluster-ca.pem, mode: "0644"}
    - {source: "{{ inventory_hostname }}.{{ secrets_service }}.pem", name: keystore.pem, mode: "0640"}

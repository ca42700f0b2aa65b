# Prints the configuration of each broker, without a connection to any machine.
- name: Render the configuration
  hosts: kafka
  gather_facts: false
  vars_files:
    - roles/kstore/defaults/main.yml
    - roles/kstore/vars/main.yml
  tasks:
    - name: Print server.properties
      ansible.builtin.debug:
        msg: "RENDERED {{ lookup('ansible.builtin.template', 'roles/kstore/templates/server.properties.j2') | b64encode }}"

- name: Render the configuration of a controller
  hosts: zookeeper1
  gather_facts: false
  vars_files:
    - roles/controller/defaults/main.yml
    - roles/controller/vars/main.yml
  tasks:
    - name: Print server.properties
      ansible.builtin.debug:
        msg: "CONTROLLER {{ lookup('ansible.builtin.template', 'roles/controller/templates/server.properties.j2') | b64encode }}"

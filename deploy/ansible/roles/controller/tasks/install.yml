# The file `installed` is written last.

- name: Look for the release
  ansible.builtin.stat:
    path: "{{ controller_release }}/installed"
  register: controller_marker

- name: Install a missing or incomplete release
  when: not controller_marker.stat.exists
  block:
    - name: Unpack the archive
      ansible.builtin.unarchive:
        src: "{{ controller_archive }}"
        dest: "{{ controller_release }}"
        extra_opts: [--strip-components=1, --no-same-owner]
      when: not ansible_check_mode

    - name: Mark the release as complete
      ansible.builtin.shell:
        cmd: ls libs/kafka_2*.jar && sync --file-system . && touch installed
        chdir: "{{ controller_release }}"
      changed_when: true

- name: Install the logging and the check of the quorum
  ansible.builtin.copy:
    src: "{{ item.path | basename }}"
    dest: "{{ item.path }}"
    mode: "{{ item.mode }}"
  loop:
    - {path: /etc/kafka-controller/log4j2.properties, mode: "0644"}
    - {path: "{{ controller_ask }}", mode: "0755"}

- name: Write the settings of Kafka's tools
  ansible.builtin.template:
    src: admin.properties.j2
    dest: /etc/kafka-controller/admin.properties
    mode: "0644"

- name: Install Kafka's tools, with the address of this controller
  ansible.builtin.template:
    src: tool.sh.j2
    dest: /usr/local/bin/{{ item.name }}
    mode: "0755"
  loop:
    - {name: kafka-configs.sh, main: kafka.admin.ConfigCommand}
    - {name: kafka-features.sh, main: org.apache.kafka.tools.FeatureCommand}
    - {name: kafka-metadata-quorum.sh, main: org.apache.kafka.tools.MetadataQuorumCommand}

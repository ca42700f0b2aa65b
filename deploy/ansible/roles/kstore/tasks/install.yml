# Each release has its own virtual environment, because a running broker imports some modules late.
# It also contains the Python of its bundle, which is therefore removed with it. The file `installed` is written last.

- name: Try the release
  ansible.builtin.shell: test -s {{ kstore_release }}/installed && {{ kstore_release }}/bin/python -I -c 'import kstore.server.app'
  register: kstore_trial
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install a missing or incomplete release
  when: kstore_trial.rc != 0
  block:
    - name: Check that no broker runs from this release
      ansible.builtin.assert:
        that: not kstore_machine.is_active or kstore_machine.release != kstore_choice.name
        fail_msg: >-
          {{ inventory_hostname }}: {{ kstore_release }} is damaged and in use. Run `systemctl stop kstore` there, and
          then this playbook again. {{ kstore_trial.stderr }}
        quiet: true

    # Ansible needs about a second for each file that it copies.
    - name: Pack the bundle
      ansible.builtin.shell:
        cmd: archive=$(mktemp --tmpdir kstore-XXXXXXXX.tar) && tar --create --dereference --file "$archive" . && echo "$archive"
        chdir: "{{ kstore_bundles | realpath }}/{{ kstore_choice.bundle }}"
      delegate_to: localhost
      become: false
      register: kstore_packing
      changed_when: false
      check_mode: false

    - name: Copy the bundle
      ansible.builtin.copy:
        src: "{{ kstore_packing.stdout }}"
        dest: /var/cache/{{ kstore_choice.bundle }}.tar
        mode: "0644"

    - name: Remove the packed bundle
      ansible.builtin.file:
        path: "{{ kstore_packing.stdout }}"
        state: absent
      delegate_to: localhost
      become: false
      changed_when: false
      check_mode: false

    # The lock waits for the same commands of an interrupted run.
    - name: Install the bundle
      ansible.builtin.shell: |
        set -e
        umask 022
        exec 9> /run/kstore-install.lock
        flock 9
        rm -rf {{ kstore_release | quote }}
        mkdir -p {{ kstore_release }}
        cd {{ kstore_release }}
        tar --extract --no-same-owner --one-top-level=bundle --file /var/cache/{{ kstore_choice.bundle }}.tar
        {{ '' if kstore_choice.python else 'sh bundle/python/install python' }}
        {{ kstore_choice.python | default(kstore_release ~ '/python/bin/python3', true) | quote }} -I -m venv {{ kstore_release }}
        bin/python -I -m pip install --quiet --no-index --find-links bundle 'kstore[cli,console,oauth,s3,sasl]'
        rm -r bundle
        bin/python -I -c 'import kstore.server.app'
        sync --file-system .
        echo {{ kstore_choice.name }} > installed
        sync installed .
      changed_when: true

    - name: Remove the copy of the bundle
      ansible.builtin.file:
        path: /var/cache/{{ kstore_choice.bundle }}.tar
        state: absent

- name: Install the command kstore
  ansible.builtin.template:
    src: kstore.sh.j2
    dest: /usr/local/bin/kstore
    mode: "0755"

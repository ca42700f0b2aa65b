# Each release has its own virtual environment, because a running broker imports some modules late.
# The file `installed` is written last.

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
        that: not kstore_machine.is_active or kstore_machine.version != kstore_chosen_version
        fail_msg: >-
          {{ inventory_hostname }}: {{ kstore_release }} is damaged and in use. Run `systemctl stop kstore` there, and
          then this playbook again. {{ kstore_trial.stderr }}
        quiet: true

    # Ansible needs about a second for each file that it copies.
    - name: Pack the bundle
      ansible.builtin.shell:
        cmd: archive=$(mktemp --tmpdir kstore-XXXXXXXX.tar) && tar --create --dereference --file "$archive" . && echo "$archive"
        chdir: "{{ kstore_bundles | realpath }}/{{ kstore_bundle_name }}"
      delegate_to: localhost
      become: false
      register: kstore_packing
      changed_when: false
      check_mode: false

    - name: Copy the bundle
      ansible.builtin.copy:
        src: "{{ kstore_packing.stdout }}"
        dest: /var/cache/{{ kstore_bundle_name }}.tar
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
        /usr/bin/python3 -m venv --clear --without-pip {{ kstore_release }}
        cd {{ kstore_release }}
        tar --extract --no-same-owner --one-top-level=bundle --file /var/cache/{{ kstore_bundle_name }}.tar
        bin/python "$(echo /usr/share/python-wheels/pip-*.whl)/pip" install --quiet --no-index --find-links bundle 'kstore[cli,console,oauth,s3,sasl]'
        rm -r bundle
        bin/python -I -c 'import kstore.server.app'
        sync --file-system .
        echo {{ kstore_bundle_name }} > installed
        sync installed .
      changed_when: true

    - name: Remove the copy of the bundle
      ansible.builtin.file:
        path: /var/cache/{{ kstore_bundle_name }}.tar
        state: absent

- name: Install the command kstore
  ansible.builtin.template:
    src: kstore.sh.j2
    dest: /usr/local/bin/kstore
    mode: "0755"

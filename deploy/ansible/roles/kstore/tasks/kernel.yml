- name: Write the kernel settings for the next boot
  ansible.builtin.template:
    src: sysctl.conf.j2
    dest: /etc/sysctl.d/60-kstore.conf
    mode: "0644"

- name: Apply the kernel settings
  ansible.builtin.shell: |
    apply() {
        file=/proc/sys/$(printf %s "$1" | tr . /)
        if [ -r "$file" ] && [ "$(xargs < "$file")" = "$2" ]; then return; fi
        if [ ! -w "$file" ]; then echo "refused $1"; return; fi
        echo "$2" > "$file" || { echo "$2 is not a value of $1" >&2; exit 1; }
        echo "changed $1"
    }
    set -o pipefail
    {% for setting in kstore_kernel_settings %}
    apply {{ setting.name | quote }} {{ setting.value | quote }}
    {% endfor %}
  args:
    executable: /bin/bash
  register: kstore_kernel
  changed_when: "'changed' in kstore_kernel.stdout"

- name: Report skipped kernel settings
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: skipped, because they are missing or read-only, as in a container:
      {{ kstore_kernel.stdout | regex_findall('refused (.+)') | join(', ') }}
  when: "'refused' in kstore_kernel.stdout | default('')"

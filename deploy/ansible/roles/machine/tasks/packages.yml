# Needs machine_packages. A machine that has them needs no mirror.

- name: Look for {{ machine_packages | join(', ') }}
  ansible.builtin.command: dpkg-query --show --showformat ${db:Status-Status}, {{ machine_packages | join(' ') }}
  register: machine_package_state
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install the missing packages
  when: machine_package_state.stdout != 'installed,' * machine_packages | length
  block:
    # Packages that dpkg cannot configure yet are repaired by the next task.
    - name: Finish an interrupted installation
      ansible.builtin.command: dpkg --configure --pending
      environment:
        DEBIAN_FRONTEND: noninteractive
      register: machine_dpkg
      changed_when: machine_dpkg.stdout != ''
      failed_when: false

    # An interrupted run, or the first boot of a cloud machine, may still hold the lock of apt.
    - name: Update the package lists and repair dependencies
      ansible.builtin.apt:
        name: dpkg
        state: fixed
        update_cache: true
        install_recommends: false
      register: machine_apt
      until: machine_apt is success or 'Could not get lock' not in machine_apt.msg | default('')
      retries: 60
      delay: 5

    - name: Install {{ machine_packages | join(', ') }}
      ansible.builtin.apt:
        name: "{{ machine_packages }}"
        install_recommends: false
      register: machine_apt
      until: machine_apt is success or 'Could not get lock' not in machine_apt.msg | default('')
      retries: 60
      delay: 5

# The command runs like the service, so it tests the broker's own credentials. It changes no store that is in use.

- name: Test the store, and mark it as this cluster's
  ansible.builtin.command: >-
    systemd-run --quiet --wait --pipe --collect --unit=kstore-remote-init --uid=kstore
    --property=EnvironmentFile=-/etc/kstore/environment
    {% if cluster_is_secured | bool %}
    --property=LoadCredential=admin.properties:/etc/kstore/admin.properties
    --setenv=KSTORE_CLIENT_CONFIG=/run/credentials/kstore-remote-init.service/admin.properties
    {% endif %}
    /usr/local/bin/kstore remote init {{ cluster_store | quote }}
    {% for name in ['endpoint', 'region'] if 'rsm.config.' ~ name in kstore_properties %}
    --{{ name }} {{ kstore_properties['rsm.config.' ~ name] | quote }}
    {% endfor %}
  register: kstore_store
  changed_when: "'already' not in kstore_store.stdout ~ kstore_store.stderr"

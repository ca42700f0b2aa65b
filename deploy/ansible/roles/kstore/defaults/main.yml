# docs/reference/ansible.md describes these variables.
kstore_bundles: "{{ playbook_dir }}/../../dist"
kstore_version: ""
kstore_python: ""
kstore_log_dirs: [/data/kafka-logs]
kstore_properties: {}
kstore_durable: true
kstore_backup_url: ""
kstore_memory_max: 90%
kstore_wait_s: 3600
kstore_accept_data_loss: false
kstore_restart_now: false

kstore_kernel_settings:
  - name: vm.swappiness
    value: 1
    reason: The kernel must drop cached log pages before it swaps out the broker, because that stalls all clients.
  - name: vm.dirty_background_bytes
    value: 67108864
    reason: Writeback starts early, so that flushes are short and a power cut loses little.
  - name: vm.dirty_ratio
    value: 60
    reason: A burst may fill much of the page cache before writes block, because a blocked write stalls all clients.
  - name: net.ipv4.tcp_slow_start_after_idle
    value: 0
    reason: Connections of followers and consumers are idle between bursts, and must keep their congestion window.

zookeeper_data_dir: /data/zookeeper
zookeeper_heap_mb: 512

# Succeeds if the member at the address after it is part of a quorum.
zookeeper_ask: "{{ zookeeper_ask_with_tls if cluster_is_secured | bool else zookeeper_ask_plain }}"
zookeeper_ask_plain: timeout 5 bash -c 'exec 3<> /dev/tcp/$0/2181 && echo srvr >&3 && grep ^Mode <&3'
# A member with an expired certificate does not count as serving, because no restarted member could join it.
zookeeper_ask_with_tls: >-
  timeout 10 bash -c 'echo srvr | openssl s_client -quiet -connect $0:2181 -cert /etc/zookeeper/keystore.pem
  -CAfile /etc/zookeeper/cluster-ca.pem -verify_return_error | grep ^Mode'

# TLS needs parts of Netty that the manifest of Debian's zookeeper.jar does not name.
zookeeper_tls_jars:
  - /usr/share/java/netty-codec.jar
  - /usr/share/java/netty-resolver.jar
  - /usr/share/java/netty-transport-native-unix-common.jar
zookeeper_jars: "{{ (['/usr/share/java/zookeeper.jar'] + (zookeeper_tls_jars if cluster_is_secured | bool else [])) | join(':') }}"

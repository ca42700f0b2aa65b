# Succeeds if the member at the address after it is part of a quorum.
zookeeper_ask: timeout 5 bash -c 'exec 3<> /dev/tcp/$0/2181 && echo srvr >&3 && grep ^Mode <&3'

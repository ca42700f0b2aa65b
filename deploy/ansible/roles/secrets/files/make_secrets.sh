#!/bin/sh
# make_secrets.sh DIRECTORY MACHINE SUBJECT ADDRESS
#
# Makes the authority and the passwords of a new cluster, and the key store of one machine. The files are those of
# `kstore certs`, which is not installed here. Prints a line for each certificate that it has made.
set -eu
directory=$1 machine=$2 subject=$3 address=$4
authority_days=3650 days=730 renew_s=$((60 * 86400))

umask 077
mkdir -p "$directory"
cd "$directory"
# Ansible runs this script for several machines at the same time.
exec 9> .lock
flock 9
# The directory lies beside the inventory, which may be in a repository.
echo '*' > .gitignore

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }

# ca.pem is written last. Passwords are never made again, because the running brokers use them.
if [ ! -e ca.pem ]; then
    openssl rand -hex 24 > admin.password
    openssl rand -hex 24 > broker.password
    new_key ca.key
    openssl req -config /dev/null -x509 -key ca.key -days $authority_days -out .new \
        -subj "/CN=kstore authority $(openssl rand -hex 4)" -addext subjectKeyIdentifier=hash \
        -addext basicConstraints=critical,CA:true,pathlen:0 -addext keyUsage=critical,keyCertSign,cRLSign
    sync
    mv .new ca.pem
fi

# The authority keeps its name and its key, so the certificates that it has signed stay valid.
if ! openssl x509 -in ca.pem -noout -checkend $renew_s > /dev/null; then
    openssl x509 -in ca.pem -signkey ca.key -days $authority_days -out .new
    cp ca.pem ca.previous.pem
    sync
    mv .new ca.pem
    echo "renewed ca.pem"
fi

case $address in
    *[!0-9.]*) name=DNS:$address check=-verify_hostname ;;
    *) name=IP:$address check=-verify_ip ;;
esac
store=$machine.$subject.pem
if [ -e "$store" ] && openssl x509 -in "$store" -noout -checkend $renew_s > /dev/null &&
    openssl verify -CAfile ca.pem $check "$address" "$store" > /dev/null 2>&1; then
    exit 0
fi
new_key .key
openssl req -config /dev/null -x509 -key .key -CA ca.pem -CAkey ca.key -days $days -out .certificate \
    -subj "/CN=$subject" -addext subjectKeyIdentifier=hash -addext authorityKeyIdentifier=keyid \
    -addext basicConstraints=critical,CA:false -addext extendedKeyUsage=serverAuth,clientAuth \
    -addext "subjectAltName=$name"
cat .key .certificate > .new
rm .key .certificate
mv .new "$store"
echo "made $store"

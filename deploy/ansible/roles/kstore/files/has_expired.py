"""has_expired.py ADDRESS PORT AUTHORITY: prints `expired` if the server's certificate or the authority has expired."""

import socket
import ssl
import sys

CERTIFICATE_HAS_EXPIRED = 10  # from openssl/x509_vfy.h


def main() -> None:
    address, port, authority = sys.argv[1:]
    try:
        context = ssl.create_default_context(cafile=authority)
        with socket.create_connection((address, int(port)), 10) as plain:
            context.wrap_socket(plain, server_hostname=address).close()
    except OSError as error:
        print("expired" if getattr(error, "verify_code", None) == CERTIFICATE_HAS_EXPIRED else error)


if __name__ == "__main__":
    main()

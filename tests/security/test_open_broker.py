"""A broker without security does not pay for it with memory."""

from tests.embedded.programs import run_program


def test_open_broker_imports_no_cryptographic_library():
    done = run_program(
        "import sys, kstore.server.app, kstore.server.backends.standalone.backend\n"
        "print([name for name in ('hashlib', 'cryptography', 'kstore.security.tls') if name in sys.modules])"
    )
    assert done.stdout == "[]\n"

"""Most brokers have RSA keys from keytool. The other tests use ECDSA keys, which are made faster."""

import subprocess

import pytest

from tests.judge.java import free_port

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

SUITES = ["TLS_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]


def test_java_connects_with_rsa_certificates_on_both_sides(start_broker, tools_39, tmp_path):
    store, address = tmp_path / "broker.jks", f"127.0.0.1:{free_port()}"
    command = "keytool -genkeypair -keyalg RSA -dname CN=broker -ext san=ip:127.0.0.1 -storepass secret -keystore"
    subprocess.run([*command.split(), store], check=True, capture_output=True)
    stores = {}
    for kind in ("keystore", "truststore"):
        stores |= {f"ssl.{kind}.location": store, f"ssl.{kind}.password": "secret"}
    start_broker(
        overrides=stores
        | {"listeners": f"SSL://{address}", "ssl.client.auth": "required", "ssl.cipher.suites": ",".join(SUITES)}
    )
    properties = tmp_path / "client.properties"
    for number, suite in enumerate(SUITES):
        client = stores | {"security.protocol": "SSL", "ssl.cipher.suites": suite}
        properties.write_text("".join(f"{key}={value}\n" for key, value in client.items()))
        assert "Created" in tools_39.topics(
            address, "--command-config", properties, "--create", "--topic", f"t{number}"
        )

"""Kafka and kstore start on the same directory, and each finds the ACLs and users of the other."""

import pytest

from kstore.cli.main import main
from tests.fix_broker import Client
from tests.judge.features import set_transaction_version
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.server.access.scene import settings, stored_acls

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(600)]

SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def test_acls_and_users_of_kafkas_tools_make_a_round_trip(tmp_path, tools_39):
    data, port, login_port = tmp_path / "data", free_port(), free_port()
    overrides = settings(port, login_port, ["unused"]) | {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
    }
    kstore = KstoreServer(data, port=port, overrides=overrides)
    kafka = KafkaBroker("3.9.1", data, port=port, overrides=overrides)
    kafka.overrides["listeners"] += f",CONTROLLER://127.0.0.1:{kafka.controller_port}"
    assert main(["users", "add", "user0", "--password", "secret", "--data-dir", str(data)]) == 0
    properties = tmp_path / "client.properties"
    for step, broker in enumerate((kstore, kafka, kstore), 1):
        with broker, Client(port) as admin:
            if step == 1:
                set_transaction_version(port, 0)  # Kafka 3.9 knows no higher one.
            assert {each.principal for each in stored_acls(admin)} == {
                f"User:user{number}" for number in range(1, step)
            }
            for number in range(step):
                properties.write_text(
                    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
                    f'sasl.jaas.config={SCRAM} username="user{number}" password="secret";'
                )
                assert main(["topics", "list", "-b", f"127.0.0.1:{login_port}", "--config", str(properties)]) == 0
            server = f"--bootstrap-server={broker.bootstrap}"
            tools_39.server.run(
                "kafka.admin.AclCommand",
                server,
                "--add",
                f"--allow-principal=User:user{step}",
                "--producer",
                "--topic=t",
            )
            tools_39.server.run(
                "kafka.admin.ConfigCommand",
                server,
                "--alter",
                f"--user=user{step}",
                "--add-config=SCRAM-SHA-512=[password=secret]",
            )
            broker.stop()

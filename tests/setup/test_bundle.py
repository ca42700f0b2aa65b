import zipfile

import pytest

from deploy import bundle
from deploy.wheels import BuildError


@pytest.mark.parametrize(
    "fields",
    ["License-Expression: LGPL", "License: text\nClassifier: License :: OSI Approved :: LGPL", "License: LGPL\n text"],
)
def test_licence_is_read_from_any_of_its_fields(tmp_path, fields):
    with zipfile.ZipFile(wheel := tmp_path / "crc32c.whl", "w") as archive:
        archive.writestr("crc32c-2.8.dist-info/METADATA", f"Name: crc32c\nVersion: 2.8\n{fields}\n")
    assert bundle.licence_line(wheel) == "crc32c 2.8: LGPL\n"


def test_failed_bundle_does_not_stop_the_others(monkeypatch, capsys):
    def fail(wheel, with_python):
        raise BuildError(wheel)

    monkeypatch.setattr(bundle, "build", lambda _: ["first", "second"])
    monkeypatch.setattr(bundle, "bundle", fail)
    assert bundle.main(["--without-python"]) == 1
    assert capsys.readouterr().err == "bundle: first\nbundle: second\n"

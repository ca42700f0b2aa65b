"""The stamp tells old copies of a broker's directories from the current ones (rule newest-copy)."""

import pytest

from kstore.errors import ConfigError
from kstore.log.dirs.stamp import NO_STAMP, begin_stamps, registration_id, stamp_in, write_stamp
from kstore.log.storage.log_dir import LogDir
from kstore.model import random_uuid, uuid_from_text


def directories(root, *stamps):
    log_dirs = [LogDir(str(root / str(number))) for number in range(len(stamps))]
    for number, stamp in enumerate(stamps):
        (root / str(number)).mkdir()
        if stamp is not None:
            write_stamp(log_dirs[number], stamp)
    return log_dirs


@pytest.mark.parametrize("stamps", [(4,), (4, 3), (None, 4)])
def test_directories_with_only_older_stamps_are_refused(tmp_path, stamps):
    with pytest.raises(ConfigError, match="older copy"):
        begin_stamps(directories(tmp_path, *stamps), 5)


@pytest.mark.parametrize(
    ("stamps", "known", "losses", "new"),
    [
        pytest.param((None,), NO_STAMP, [False], 1, id="upgrade"),
        pytest.param((5, 6), 5, [False, False], 7, id="interrupted start"),
        pytest.param((5,), 2, [False], 6, id="restored ZooKeeper"),
        pytest.param((5, 4), 5, [False, True], 6, id="one disk had failed"),
        pytest.param((None,), 5, [True], 6, id="copy from before the upgrade"),
    ],
)
def test_other_directories_get_a_higher_stamp(tmp_path, stamps, known, losses, new):
    log_dirs = directories(tmp_path, *stamps)
    assert begin_stamps(log_dirs, known) == new
    assert [each.has_lost_batches for each in log_dirs] == losses


def test_stamp_that_no_directory_has_taken_is_not_given_to_the_cluster(tmp_path):
    log_dirs = directories(tmp_path, 5)
    log_dirs[0].failure = "its disk has failed"
    assert begin_stamps(log_dirs, 5) == 5


def test_registration_with_kraft_controllers_carries_the_stamp():
    assert stamp_in(uuid_from_text(registration_id(7))) == 7
    assert stamp_in(random_uuid()) == NO_STAMP

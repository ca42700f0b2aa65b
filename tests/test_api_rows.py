"""The rows of `make bench-apis`: each API has them, each of them runs, and their verdict."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.apis.contest import KAFKA, TINY, Result
from benchmarks.apis.loads import kafka_exporter, new_partitions
from benchmarks.apis.page import PAGE, with_worst_row
from benchmarks.apis.report import has_passed, report
from benchmarks.apis.rows import state
from benchmarks.apis.rows.catalog import ROWS, WHY_NO_ROW, WHY_NOT_WIDE
from benchmarks.apis.rows.row import Row
from benchmarks.apis.scene import Scene
from benchmarks.apis.stage import Stage, staged
from benchmarks.apis.timing import Sample
from benchmarks.apis.wire import RefusedError
from benchmarks.runner import KSTORE
from kstore.protocol.api_keys import Api
from kstore.server.apis import APIS

pytestmark = pytest.mark.extended

BY_NAME = {row.name: row for row in ROWS}


def apis_with_rows(*, is_wide: bool) -> set[Api]:
    return {api for row in ROWS if row.is_wide == is_wide for api in row.apis}


def test_each_api_has_a_small_row_or_a_reason() -> None:
    missing = set(APIS) - apis_with_rows(is_wide=False) - set(WHY_NO_ROW)
    assert not missing, "add a row in benchmarks/apis/rows, or a reason to WHY_NO_ROW"


def test_each_api_has_a_wide_row_or_a_reason() -> None:
    missing = set(APIS) - apis_with_rows(is_wide=True) - set(WHY_NO_ROW) - set(WHY_NOT_WIDE)
    assert not missing, "add a wide form in benchmarks/apis/rows, or Absent with the reason"


def test_reasons_are_only_for_served_apis_without_rows() -> None:
    assert set(WHY_NO_ROW) <= set(APIS) - apis_with_rows(is_wide=False)
    assert all((*WHY_NO_ROW.values(), *WHY_NOT_WIDE.values()))


def test_names_of_rows_are_unique() -> None:
    assert len(BY_NAME) == len(ROWS)


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with staged(state.STAGE, "kstore", TINY.scale, tmp_path_factory.mktemp("apis")) as scene:
        with scene.turn():
            state.fill(scene)
        yield scene


def run_twice(scene: Scene, row: Row) -> None:
    with scene.turn():
        step = row.prepare(scene)
        scene.journal.apis.clear()
        step()
        step()
        scene.journal.check(scene.journal.take())
        assert set(row.apis) <= scene.journal.apis, f"{row.name} does not send all its APIs"


@pytest.mark.full
def test_each_row_sends_its_apis_and_is_served(scene: Scene) -> None:
    """One test runs them all, so that only one worker starts a broker."""
    for row in ROWS:
        try:
            run_twice(scene, row)
        except RefusedError as error:
            pytest.fail(f"{row.name}: {error}")


@pytest.mark.full
def test_refusal_in_a_partition_is_found(scene: Scene) -> None:
    with scene.turn():
        scene.repeat(scene.list_offsets({"forbidden": 1}, -1))()
        with pytest.raises(RefusedError, match="TOPIC_AUTHORIZATION_FAILED"):
            scene.journal.check(scene.journal.take())


@pytest.mark.full
def test_exporter_asks_for_one_partition_at_a_time(tmp_path: Path) -> None:
    with staged(Stage(), "kstore", TINY.scale, tmp_path) as scene, scene.turn():
        step = kafka_exporter.scrape(scene)
        scene.journal.take()
        step()
        exchanges = scene.journal.take()
        scene.journal.check(exchanges)
        partitions = sum(scene.many_topics().values())
    ends = [request.decode(response).topics for request, response in exchanges if request.api == Api.LIST_OFFSETS]
    assert len(ends) > 2 * partitions
    assert {(len(topics), len(topics[0].partitions)) for topics in ends} == {(1, 1)}


def test_report_has_the_longest_wait_of_all_runs() -> None:
    samples = [Sample(1, 0, 1, wait_s) for wait_s in (0.005, 0.4, 0.005)]
    text = report([Result(new_partitions.LOADS[0], {KSTORE: samples})])
    assert "| 400 | 100, not met |" in text


def result(name: str, *ratios: float) -> Result:
    samples = {KAFKA: [Sample(1, 0, 1, 0)] * len(ratios), KSTORE: [Sample(ratio, 0, 1, 0) for ratio in ratios]}
    return Result(BY_NAME[name], samples)


def test_only_the_median_of_a_regular_row_fails_the_check() -> None:
    assert has_passed([result("metadata-wide", 0.5, 3, 0.9), result("elect-leaders-wide", 2)])
    assert not has_passed([result("metadata-wide", 0.5, 3, 1.1)])


def test_small_deletion_has_a_limit_of_its_own() -> None:
    assert has_passed([result("delete-records-small", 1.1)])
    assert not has_passed([result("delete-records-small", 1.3)])
    assert not has_passed([result("delete-records-wide", 1.1)])


def test_row_that_could_not_run_fails_the_check() -> None:
    failed = Result(BY_NAME["elect-leaders-wide"], {}, "kstore: refused")
    assert not has_passed([failed])
    assert "elect-leaders-wide: failed on kstore: refused" in report([failed])


def test_report_has_the_worst_row_first_and_names_costlier_rare_rows() -> None:
    text = report([result("metadata-wide", 0.5), result("elect-leaders-wide", 2)])
    assert text.index("| elect-leaders-wide") < text.index("| metadata-wide")
    assert "Rare rows that cost more than on Kafka: elect-leaders-wide." in text


@pytest.mark.kafka  # The page describes the machine, and its Java.
def test_page_gets_the_worst_regular_row() -> None:
    earlier = with_worst_row(PAGE.read_text(), [result("fetch-wide", 0.9)])
    page = with_worst_row(
        earlier, [result("metadata-wide", 0.5), result("fetch-wide", 0.2), result("reassign-wide", 2)]
    )
    assert page.count("| Fetch | large: ") == 1
    assert page.index("| Metadata | large: ") < page.index("| Fetch | large: ")
    assert page.index("These rare requests") < page.index("| AlterPartitionReassignments | large: ")


@pytest.mark.kafka
def test_page_gives_the_ratio_to_a_cold_kafka_as_a_lower_bound() -> None:
    cold = Result(
        BY_NAME["reassign-wide"], {KAFKA: [Sample(1, 0, 1, 0)._replace(compiler_s=1)], KSTORE: [Sample(7, 0, 1, 0)]}
    )
    page = with_worst_row(PAGE.read_text(), [result("fetch-wide", 0.2), cold])
    assert "| at most 1 s | 7 s | at least 7.00 |" in page

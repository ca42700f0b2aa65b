"""The worst regular row in docs/performance.md. Each whole run renews it, with the version and the date."""

import re
import textwrap
import time
from collections.abc import Sequence

from benchmarks.apis.contest import Result
from benchmarks.apis.report import COLD_NOTE, costlier_rows, measured_rows, row_table
from benchmarks.side_by_side.machine import describe
from kstore import __version__
from tests.judge.home import REPOSITORY

PAGE = REPOSITORY / "docs" / "performance.md"
SECTION = re.compile(r"(?<=<!-- worst row -->\n).*?(?=<!-- end of worst row -->)", re.DOTALL)


def with_worst_row(page: str, results: Sequence[Result]) -> str:
    regular = [result for result in measured_rows(results) if result.case.form.is_regular]
    release, _, later = __version__.partition(".post")
    version = f"{release} with later changes" if later else release
    paragraphs = [
        f"The worst of {len(regular)} regular rows:",
        row_table(regular[:1]).rstrip(),
        *([COLD_NOTE] if regular[0].is_kafka_cold else []),
        costlier(results, "Regular", is_regular=True),
        costlier(results, "Rare", is_regular=False),
        f"kstore {version}, on {time.strftime('%Y-%m-%d')}. CPU: {describe()['CPU']}.",
    ]
    before, after = SECTION.split(page)
    return before + "".join(f"\n{paragraph}\n" for paragraph in paragraphs) + "\n" + after


def costlier(results: Sequence[Result], kind: str, *, is_regular: bool) -> str:
    names = ", ".join(f"`{name}`" for name in costlier_rows(results, is_regular=is_regular)) or "none"
    return textwrap.fill(f"{kind} rows that cost more than on Kafka: {names}.", 120, break_on_hyphens=False)


def renew_page(results: Sequence[Result]) -> None:
    PAGE.write_text(with_worst_row(PAGE.read_text(), results))

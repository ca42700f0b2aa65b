"""The most expensive requests in README.md. Each whole run renews them, with the version and the date."""

import re
import time
from collections.abc import Sequence

from benchmarks.apis.contest import Result
from benchmarks.apis.report import cpu_cells, measured_rows
from benchmarks.apis.rows.catalog import ROWS
from benchmarks.report import markdown
from benchmarks.side_by_side.machine import describe
from kstore import __version__
from kstore.protocol.api_keys import api_name
from tests.judge.home import REPOSITORY

PAGE = REPOSITORY / "benchmarks" / "apis" / "README.md"
SECTION = re.compile(r"(?<=<!-- worst row -->\n).*?(?=<!-- end of worst row -->)", re.DOTALL)
SHOWN_ROWS = 3
FORMS = {False: "small", True: "large"}
RARE_INTRODUCTION = 'These rare requests cost more than on Kafka. A "+" joins requests that are measured together.'


def with_worst_row(page: str, results: Sequence[Result]) -> str:
    """A row in which Kafka was not warm favours kstore, so its ratio is only a lower bound."""
    rows = measured_rows(results)
    regular = [result for result in rows if result.case.form.is_regular]
    rare = [result for result in rows if not result.case.form.is_regular and round(result.ratio, 1) > 1]
    release, _, later = __version__.partition(".post")
    version = f"{release} with later changes" if later else release
    paragraphs = [
        f"These are the {SHOWN_ROWS} most expensive of {len(regular)} regular requests, relative to Kafka:",
        table(regular[:SHOWN_ROWS]),
        *([RARE_INTRODUCTION, table(rare)] if rare else ["No rare request costs more than on Kafka."]),
        f"Measured with kstore {version}, on {time.strftime('%Y-%m-%d')}. CPU: {describe()['CPU']}.",
    ]
    before, after = SECTION.split(page)
    return before + "".join(f"\n{paragraph}\n" for paragraph in paragraphs) + "\n" + after


def name_of(result: Result) -> str:
    """Kafka's names of the row's APIs."""
    return " + ".join(map(api_name, result.case.apis))


def line(result: Result) -> list[str]:
    """The title of a large form may refer to that of the small one, which the page does not show."""
    row = result.case
    small = next((each for each in ROWS if each.family == row.family and not each.is_wide), row)
    title = row.form.title.replace("the same", small.form.title, 1)
    *times, ratio = cpu_cells(result)
    if result.is_kafka_cold:
        times[0], ratio = f"at most {times[0]}", f"at least {result.ratio:.2f}"
    return [name_of(result), f"{FORMS[row.is_wide]}: {title}", *times, ratio]


def table(results: Sequence[Result]) -> str:
    return markdown(("request", "form", "CPU: Kafka", "kstore", "kstore / Kafka"), map(line, results)).rstrip()


def renew_page(results: Sequence[Result]) -> None:
    PAGE.write_text(with_worst_row(PAGE.read_text(), results))

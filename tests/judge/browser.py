"""`kstore console` as a process, and a headless Chromium that uses its page."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlsplit

from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.support.wait import WebDriverWait

from tests.judge.java import wait_until

TIMEOUT_S = 60
FLAGS = ("headless", "disable-gpu", "disable-quic", "no-first-run", "disable-background-networking")
MORE_FLAGS = ("disable-component-update", "disable-sync", "disable-dev-shm-usage", "window-size=1360,1000")
# The printed addresses of the consoles that no browser has opened yet, by their address without the token.
PRINTED: dict[str, str] = {}


class Console:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.printed = process.stdout.readline().strip()
        self.url, _, self.token = self.printed.partition("#token=")
        PRINTED[self.url] = self.printed
        self.port = urlsplit(self.url).port

    def request(self, path: str, body: object = None, **headers: str) -> tuple[int, Any]:
        connection = HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)
        try:
            method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
            usual = {"Content-Type": "application/json", "Authorization": f"Bearer {self.token}"}
            connection.request(method, f"/api/{path}", data, usual | headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    def ask(self, path: str, **body: object) -> Any:
        status, content = self.request(path, body)
        assert status == 200, content
        return content

    def page(self, page: str, wanted=bool) -> Any:
        """The data of a page, as soon as it is as wanted."""
        found = []

        def is_there() -> bool:
            found[:] = [self.request(f"pages/{page}")[1].get("data")]
            return found[0] is not None and bool(wanted(found[0]))

        wait_until(is_there, timeout=TIMEOUT_S, what=f"the page {page}", interval=0.1)
        return found[0]


@contextmanager
def running_console(bootstrap: str, *arguments: str) -> Iterator[Console]:
    command = [sys.executable, "-m", "kstore.cli.main", "console", "-b", bootstrap, "--listen", "0", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield Console(process)
        finally:
            process.terminate()
        errors = process.communicate(timeout=TIMEOUT_S)[1]
        assert "Traceback" not in errors, errors


class Browser(webdriver.Chrome):
    def __init__(self) -> None:
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        for flag in (*FLAGS, *MORE_FLAGS, *(["no-sandbox"] if os.geteuid() == 0 else [])):
            options.add_argument(f"--{flag}")
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        super().__init__(options, webdriver.ChromeService(shutil.which("chromedriver")))

    def get(self, url: str) -> None:
        """Like a user, it first opens the address that the console has printed."""
        if printed := PRINTED.pop(url.partition("#")[0], None):
            super().get(printed)
            super().get("about:blank")
        super().get(url)

    @contextmanager
    def screen(self, width: int, height: int, *, mobile: bool = False) -> Iterator[None]:
        metrics = {"width": width, "height": height, "deviceScaleFactor": 0, "mobile": mobile}
        self.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        try:
            yield
        finally:
            self.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})

    def _until(self, condition, what: str) -> Any:
        wait = WebDriverWait(self, TIMEOUT_S, 0.1, [StaleElementReferenceException])
        try:
            return wait.until(lambda _: condition())
        except Exception:
            raise AssertionError(f"no {what} in:\n{self.find_element(By.TAG_NAME, 'body').text}") from None

    def all(self, selector: str) -> list[WebElement]:
        return self.find_elements(By.CSS_SELECTOR, selector)

    def find(self, selector: str, *texts: str) -> WebElement:
        """Waits for a visible element that contains all texts."""
        script = """
            const [selector, texts] = arguments;
            const has = (element) => texts.every((text) => element.innerText.replace(/\\s+/g, " ").includes(text));
            return [...document.querySelectorAll(selector)].find((each) => each.checkVisibility() && has(each));
        """
        return self._until(lambda: self.execute_script(script, selector, texts), f"{selector} with {texts}")

    def keys(self, *keys: str) -> None:
        webdriver.ActionChains(self, duration=0).send_keys(*keys).perform()

    def script_errors(self) -> list[str]:
        """Without refused requests, which the page shows."""
        return [each["message"] for each in self.get_log("browser") if each["source"] != "network"]

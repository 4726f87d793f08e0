"""The console's pages, from the request to the last byte."""

import contextlib
import http.cookiejar
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from functools import partial

from commands import PAGE, UNFINISHED
from measure import Database, Row, median, peak_mebibytes

BOTH_UNFINISHED = f"{UNFINISHED.format('outbox')} UNION ALL {UNFINISHED.format('billing.outbox')}"
NO_RESULT = "/search?q=nothing"

PAGES = [
    ("overview", "/", BOTH_UNFINISHED),
    ("causes", "/causes?outbox=shop", UNFINISHED.format("outbox")),
    ("search", "/search?q=long", PAGE),
    ("search without a result", NO_RESULT, PAGE),
    ("the long aggregate", "/aggregate?outbox=shop&id=long", PAGE),
    ("the long aggregate in an inbox", "/aggregate?outbox=billing&id=long", PAGE),
    ("a message", "/message?outbox=billing&id={oldest}", PAGE),
    ("delivered messages", "/messages?outbox=shop&state=delivered", PAGE),
    ("waiting messages", "/messages?outbox=shop&state=waiting", PAGE),
    ("dead messages", "/messages?outbox=billing&state=dead", PAGE),
    (
        "messages of a type that has none",
        "/messages?outbox=shop&state=delivered&event_type=OrderLost",
        "SELECT * FROM outbox WHERE event_type = 'OrderLost'",
    ),
    ("holds", "/holds?outbox=shop", PAGE),
    ("audit log", "/audit?outbox=shop", PAGE),
    ("audit log as CSV", "/audit.csv?outbox=shop", "SELECT * FROM outbox_audit ORDER BY id DESC"),
]


class Console:
    def __init__(self, database: Database, cleanup: contextlib.ExitStack) -> None:
        connections = ["--connect=shop,schema=public", "--connect=billing,schema=billing"]
        command = [database.program, "console", "--listen=127.0.0.1:0", "--log=warn", *connections]
        self.oldest = database.value("SELECT min(id) FROM outbox")

        start = time.perf_counter()
        self.process = cleanup.enter_context(
            subprocess.Popen(command, env=database.environment(), stdout=subprocess.PIPE, text=True)
        )
        cleanup.callback(self.process.terminate)
        links = (re.search(r"http://\S+", line) for line in self.process.stdout or [])
        link = next(filter(None, links))[0]
        self.start_seconds = time.perf_counter() - start

        # The link sets a cookie, and leads to the path of the session.
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self.browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)
        with self.browser.open(link) as response:
            self.base = response.url.rstrip("/")

    def get(self, path: str) -> None:
        try:
            with self.browser.open(self.base + path.format(oldest=self.oldest)) as response:
                response.read()
        except urllib.error.HTTPError as error:
            if (path, error.code) != (NO_RESULT, 404):
                raise


def rows(small: Database, large: Database) -> Iterator[Row]:
    with contextlib.ExitStack() as cleanup:
        first, second = (Console(database, cleanup) for database in (small, large))
        memory = partial(peak_mebibytes, second.process.pid)

        plain = large.time_plain(BOTH_UNFINISHED)
        yield Row(
            "console", "the start, with its first reading", first.start_seconds, second.start_seconds, plain, memory()
        )

        for page, path, statement in PAGES:
            times = [median(partial(console.get, path)) for console in (first, second)]
            yield Row("console", page, times[0], times[1], large.time_plain(statement), memory())

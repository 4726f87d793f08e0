"""Applies a request's messages in order, and collects their results."""

import json
import math
import time
from collections.abc import Awaitable, Callable, Sequence

from ._envelope import Envelope
from ._http import Response

BATCH_SECONDS = 0.25
"""A request starts no further message after this time, so that the dispatcher learns its results soon."""

type Results = list[Response | None]
"""None stands for a message that was not started."""


class Clock:
    """A request's time. `timeout` is None in a test, whose transaction must keep its settings."""

    def __init__(self, timeout: float | None) -> None:
        self.timeout = timeout
        self._started = time.monotonic()

    def remaining(self) -> float:
        return math.inf if self.timeout is None else self._started + self.timeout - time.monotonic()

    def allows_another(self) -> bool:
        """Whether the request has taken less than `BATCH_SECONDS`, and less than half of its timeout."""
        elapsed = time.monotonic() - self._started
        return elapsed < BATCH_SECONDS and elapsed < self.remaining()


async def apply_each(
    envelopes: Sequence[Envelope],
    clock: Clock,
    apply: Callable[[Envelope, Clock], Awaitable[Response]],
    *,
    allows_several: bool,
) -> Results:
    results: Results = [None] * len(envelopes)
    for place, envelope in enumerate(envelopes):
        response = results[place] = await apply(envelope, clock)
        # A later message could hang, and the dispatcher would then never learn of this failure.
        if response.status != 204 or not allows_several or not clock.allows_another():
            break
    return results


def batch_response(results: Results) -> Response:
    body = json.dumps({"results": [result and _as_json(result) for result in results]})
    return Response(body.encode(), 200, {"Content-Type": "application/json"})


def _as_json(result: Response) -> dict[str, object]:
    headers = {name.lower(): value for name, value in result.headers.items() if name != "Content-Type"}
    members = {"status": result.status, "headers": headers, "body": result.body.decode()}
    return {name: value for name, value in members.items() if value}

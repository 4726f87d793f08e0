"""An inbox that uses Django's connection, and its view.

To migrate, pass the result of `ordered_outbox.outbox_sql` or `ordered_outbox.inbox_sql` to `RunSQL`. With
`"ordered_outbox"` in `INSTALLED_APPS`, the system check reports a missing migration.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta

from django.db import DEFAULT_DB_ALIAS, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from django.http import HttpRequest, HttpResponse
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_POST

from ._envelope import MAX_BODY
from ._inbox import DEFAULT_TIMEOUT, Inbox

__all__ = ["DjangoInbox"]


class DjangoInbox(Inbox[BaseDatabaseWrapper]):
    """Runs each handler function in `transaction.atomic(using)`. Its `tx` is `connections[using]`."""

    def __init__(
        self,
        *,
        secrets: str | Iterable[str],
        schema: str = "inbox",
        timeout: timedelta = DEFAULT_TIMEOUT,
        using: str = DEFAULT_DB_ALIAS,
        batching: bool = True,
    ) -> None:
        super().__init__(lambda: _borrow(using), secrets=secrets, schema=schema, timeout=timeout, batching=batching)
        self._using = using

        @csrf_exempt
        @transaction.non_atomic_requests(using)
        @require_POST
        def view(request: HttpRequest) -> HttpResponse:
            # Escaping can take a valid message beyond DATA_UPLOAD_MAX_MEMORY_SIZE, which limits request.body.
            body, status, headers = self.respond(request.read(MAX_BODY + 1), request.headers)
            return HttpResponse(body, status=status, headers=headers)

        # As login_not_required does. Importing that would need django.contrib.auth.
        view.login_required = False  # type: ignore[attr-defined]
        self.view: Callable[[HttpRequest], HttpResponse] = view
        """For `urlpatterns`. It is exempt from `ATOMIC_REQUESTS`, CSRF checks and `LoginRequiredMiddleware`."""

    def _allows_several(self) -> bool:
        # The inbox leaves no such connection open, so this one is the caller's. A view or middleware may have set
        # a tenant or a role on it. A second message would lack that on a new connection, and on this one it would
        # inherit the first function's settings.
        return not _is_open_for_one_request(connections[self._using])


@contextmanager
def _borrow(alias: str) -> Iterator[BaseDatabaseWrapper]:
    """Gives back a connection that the block has opened, as the end of a request does, so that a pool's hooks run."""
    connection = connections[alias]
    callers_connection = connection.connection
    try:
        yield connection
    finally:
        if _is_open_for_one_request(connection) and connection.connection is not callers_connection:
            connection.close()


def _is_open_for_one_request(connection: BaseDatabaseWrapper) -> bool:
    """Whether it is open, and Django closes it, or returns it to its pool, at the end of the request."""
    return connection.connection is not None and connection.settings_dict["CONN_MAX_AGE"] == 0

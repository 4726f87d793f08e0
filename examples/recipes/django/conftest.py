import pytest
from django.db import connection
from django.test import TransactionTestCase

EMPTY = """TRUNCATE messages.outbox, messages.outbox_consumer_marks, messages.outbox_consumer_ids,
    messages.outbox_consumer_redriven, messages.outbox_consumer_late"""


@pytest.fixture(autouse=True)
def empty_outbox(request: pytest.FixtureRequest) -> None:
    """After a test that commits, Django empties only the tables of managed models."""
    if (
        request.node.get_closest_marker("django_db")
        or {"db", "transactional_db", "live_server"} & set(request.fixturenames)
        or isinstance(request.instance, TransactionTestCase)
    ):
        request.getfixturevalue("db")  # switches the connection to the test database
        with connection.cursor() as cursor:
            cursor.execute(EMPTY)

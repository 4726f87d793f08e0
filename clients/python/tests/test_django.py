import asyncio
import importlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.parse import urlsplit

import django
import pytest
from django.apps import apps
from django.conf import settings
from django.core import checks
from django.db import connection, connections, models, transaction
from django.http import HttpResponse
from django.test import Client, RequestFactory, TestCase, override_settings
from django.urls import clear_url_caches, path
from support import (
    BOOK,
    NEWEST,
    PAID,
    SECRET,
    Paid,
    count,
    external_event,
    is_untouched,
    received,
    signed_batch,
    signed_request,
    statuses,
    traceparent,
)

from ordered_outbox import NoTransactionError, Outbox, Response, TransactionError, outbox_sql
from ordered_outbox.django import DjangoInbox
from ordered_outbox.testing import assert_enqueued, deliver

MESSAGE = PAID("order-1", Paid(1))
urlpatterns = []


@pytest.fixture(scope="module", autouse=True)
def configured(url, other_url):
    parts = urlsplit(url)
    database = {"HOST": parts.hostname, "PORT": parts.port, "USER": parts.username, "PASSWORD": parts.password}
    database |= {"NAME": parts.path[1:], "ENGINE": "django.db.backends.postgresql", "ATOMIC_REQUESTS": True}
    settings.configure(
        DATABASES={
            "default": database,
            "other": database | {"NAME": urlsplit(other_url).path[1:], "ATOMIC_REQUESTS": False},
        },
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "ordered_outbox"],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.middleware.csrf.CsrfViewMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
            *["django.contrib.auth.middleware.LoginRequiredMiddleware"] * (django.VERSION >= (5, 1)),
        ],
        SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
        SECRET_KEY="test",
        ROOT_URLCONF=__name__,
        ALLOWED_HOSTS=["testserver"],
        DATA_UPLOAD_MAX_MEMORY_SIZE=10,
    )
    django.setup()
    yield
    connections.close_all()


@pytest.fixture
def inbox():
    inbox = DjangoInbox(secrets=SECRET)
    urlpatterns[:] = [path("events", inbox.view)]
    clear_url_caches()
    # Django's test client leaves the connection open, unlike a request in production.
    connection.close()
    return inbox


@contextmanager
def in_a_test_case():
    atomics = TestCase._enter_atomics()
    try:
        yield
    finally:
        TestCase._rollback_atomics(atomics)


def book(event, tx):
    tx.cursor().execute(BOOK)


def post(database):
    body, headers = signed_request(database)
    client = Client(enforce_csrf_checks=True)
    return client.post("/events", body, content_type=headers.pop("content-type"), headers=headers)


def test_the_view_passes_the_usual_middleware(inbox, database):
    inbox.on(PAID)(book)
    assert (post(database).status_code, count(database, "ledger")) == (204, 1)


def test_the_view_accepts_only_post(inbox):
    assert Client().get("/events").status_code == 405


def test_an_outer_atomic_block_is_refused(inbox, database):
    inbox.on(PAID)(book)
    with transaction.atomic():
        assert b"would commit after the response" in post(database).content
    assert is_untouched(database)


@pytest.mark.parametrize("end", [transaction.commit, lambda: transaction.set_rollback(True)], ids=["commit", "mark"])
def test_ending_the_transaction_is_no_success(inbox, database, end):
    inbox.on(PAID)(lambda event, tx: end())
    assert (post(database).status_code, is_untouched(database)) == (500, True)


def test_a_slow_reconnection_is_no_timeout(inbox, database, clock, monkeypatch):
    @inbox.on(PAID)
    def disconnect(event, tx):
        connect = tx.connect
        monkeypatch.setattr(tx, "connect", lambda: clock.advance(30) or connect())
        tx.cursor().execute("SELECT pg_terminate_backend(pg_backend_pid())")

    assert inbox.respond(*signed_request(database)).status == 503


def test_a_failed_on_commit_callback_is_logged(inbox, database, caplog):
    inbox.on(PAID)(lambda event, tx: transaction.on_commit(lambda: 1 / 0))
    assert (post(database).status_code, "ZeroDivisionError" in caplog.text) == (204, True)


@pytest.mark.parametrize(("robust", "expected"), [(False, [1, 2, 3]), (True, [1, -1, 2, -2, 3, -3])])
def test_a_failed_callback_spares_other_messages(inbox, database, robust, expected):
    calls = []

    @inbox.on(PAID)
    def notify(event, tx):
        transaction.on_commit(lambda: calls.append(event.payload.cents))
        transaction.on_commit(lambda: 1 / 0, robust=robust)
        transaction.on_commit(lambda: calls.append(-event.payload.cents))

    assert (statuses(inbox.respond(*signed_batch(database, "aaa"))), calls) == ([204] * 3, expected)


def test_a_failed_message_calls_no_callback(inbox, database):
    calls = []

    @inbox.on(PAID)
    def notify(event, tx):
        transaction.on_commit(lambda: calls.append(event.payload.cents))
        transaction.set_rollback(event.payload.cents == 2)

    assert (statuses(inbox.respond(*signed_batch(database, "aaab"))), calls) == ([204, 500, None, None], [1])


def test_a_callback_has_its_messages_trace(inbox, database):
    @inbox.on(PAID)
    def notify(event, tx):
        transaction.on_commit(lambda: Outbox().enqueue(tx, MESSAGE, allow_no_transaction=True))

    inbox.respond(*signed_batch(database, "aaa"))
    traces = [trace for (trace,) in database.execute("SELECT headers ->> 'traceparent' FROM outbox ORDER BY id")]
    assert traces == [traceparent(number) for number in (1, 2, 3)]


def note_tenants(inbox):
    """Each function notes the session's tenant, and then sets its own."""
    tenants = []

    @inbox.on(PAID)
    def switch(event, tx):
        with tx.cursor() as cursor:
            cursor.execute("SELECT current_setting('app.tenant', true), set_config('app.tenant', 'acme', false)")
            tenants.append(cursor.fetchone()[0])

    return tenants


def set_tenant():
    connection.cursor().execute("SET app.tenant = 'of the request'")


def through_view(inbox, body, headers):
    response = Client().post("/events", body, content_type="application/json-seq", headers=headers)
    return Response(response.content, response.status_code, dict(response.headers))


def through_respond(inbox, body, headers):
    return inbox.respond(body, headers)


def through_wsgi(inbox, body, headers):
    environ = RequestFactory().post("/", body, content_type="application/json-seq", headers=headers).environ
    started = []
    [content] = inbox.wsgi(environ, lambda status, fields: started.extend([int(status[:3]), dict(fields)]))
    return Response(content, *started)


@pytest.fixture(params=[through_view, through_respond, through_wsgi])
def send_batch(request, inbox, database):
    yield lambda: request.param(inbox, *signed_batch(database, "abc"))
    connection.close()


def test_each_message_gets_a_new_connection_as_a_request_does(inbox, send_batch):
    tenants = note_tenants(inbox)
    inbox.check()
    responses = [send_batch(), send_batch()]
    assert tenants == [None] * 6
    assert [response.headers["Outbox-Batch"] for response in responses] == ["100"] * 2


def test_a_persistent_connection_is_kept(inbox, send_batch, monkeypatch):
    monkeypatch.setitem(connection.settings_dict, "CONN_MAX_AGE", None)
    tenants = note_tenants(inbox)
    set_tenant()
    send_batch()
    assert tenants == ["of the request", "acme", "acme"]


def test_a_connection_that_the_caller_has_prepared_gets_one_message(inbox, send_batch):
    tenants = note_tenants(inbox)
    set_tenant()
    prepared = connection.connection
    response = send_batch()
    assert (tenants, statuses(response)) == (["of the request"], [204, None, None])
    assert "Outbox-Batch" not in response.headers
    assert connection.connection is prepared


def test_a_view_of_the_application_keeps_its_tenant(inbox, database):
    tenants = note_tenants(inbox)

    @transaction.non_atomic_requests
    def events(request):
        set_tenant()
        body, status, headers = inbox.respond(request.read(), request.headers)
        return HttpResponse(body, status=status, headers=headers)

    events.login_required = False
    urlpatterns[:] = [path("events", events)]
    response = through_view(inbox, *signed_batch(database, "abc"))
    connection.close()
    assert (tenants, statuses(response)) == (["of the request"], [204, None, None])


def test_asgi_keeps_no_connection_in_its_thread(inbox, database):
    tenants = note_tenants(inbox)

    async def send_two_batches():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        for _ in range(2):
            body, headers = signed_batch(database, "abc")
            fields = [(name.encode(), value.encode()) for name, value in headers.items()]
            received, sent = asyncio.Queue(), asyncio.Queue()
            received.put_nowait({"type": "http.request", "body": body})
            await inbox.asgi({"type": "http", "method": "POST", "headers": fields}, received.get, sent.put)

    asyncio.run(send_two_batches())
    assert tenants == [None] * 6


@pytest.mark.skipif(django.VERSION < (5, 1), reason="Django has no pool")
def test_the_pools_reset_runs_between_any_two_messages(database, monkeypatch):
    def reset(raw):
        raw.execute("SET app.tenant = 'reset'")

    pool = {"min_size": 1, "max_size": 1, "reset": reset}
    connection.close()
    monkeypatch.setitem(connection.settings_dict, "OPTIONS", {"pool": pool})
    inbox = DjangoInbox(secrets=SECRET)
    tenants = note_tenants(inbox)
    try:
        for _ in range(2):
            inbox.respond(*signed_batch(database, "abc"))
    finally:
        connection.close()
        connection.close_pool()
    assert tenants == [None] + ["reset"] * 5


def test_batching_can_be_turned_off(database):
    assert "Outbox-Batch" not in DjangoInbox(secrets=SECRET, batching=False).respond(*signed_request(database)).headers


def test_a_test_case_is_no_transaction(database):
    with in_a_test_case(), pytest.raises(NoTransactionError, match="atomic"):
        Outbox().enqueue(connection, MESSAGE)


def test_deliver_stays_inside_a_test_case(inbox, database):
    inbox.on(PAID)(book)
    with in_a_test_case():
        deliver(inbox, connection, MESSAGE)
        assert count(connection.connection, "ledger") == 1
    assert is_untouched(database)


def test_a_model_enqueues_through_the_view(database, monkeypatch):
    monkeypatch.setattr(apps, "get_containing_app_config", lambda _: apps.get_app_config("auth"))

    class OutboxMessage(models.Model):
        id = models.BigAutoField(primary_key=True)
        aggregate_type = models.TextField()
        aggregate_id = models.TextField()
        event_type = models.TextField()
        payload = models.JSONField()

        class Meta:
            managed = False  # `outbox migrate` creates the view
            db_table = '"public"."outbox_new_message"'

    row = OutboxMessage.objects.create(aggregate_type="order", aggregate_id="o-1", event_type="Paid", payload=[1])
    assert database.execute("SELECT id, aggregate_id, payload FROM outbox").fetchall() == [(row.id, "o-1", [1])]


@pytest.fixture(scope="module")
def entries(configured):
    class Entry(models.Model):
        cents = models.BigIntegerField(primary_key=True)

        class Meta:
            app_label = "auth"
            db_table = "ledger"

    return Entry.objects


@pytest.fixture
def routed():
    class Router:
        def db_for_write(self, model, **hints):
            return "other"

    with override_settings(DATABASE_ROUTERS=[Router()]):
        yield


def test_a_routed_write_fails_the_rollback_check(inbox, entries, routed, database):
    inbox.on(PAID)(lambda event, tx: entries.create(cents=1) and None)
    with in_a_test_case(), pytest.raises(AssertionError, match=r"to ledger \(in the database 'other'\)"):
        deliver(inbox, connection, MESSAGE)


def test_a_message_on_another_alias_fails_the_check(inbox, database):
    inbox.on(PAID)(lambda event, tx: Outbox().enqueue(connections["other"], MESSAGE) and None)
    with transaction.atomic("other"):
        connections["other"].cursor().execute(outbox_sql(version=NEWEST))
        with pytest.raises(AssertionError, match=r"to the outbox \(in the database 'other'\)"), in_a_test_case():
            deliver(inbox, connection, MESSAGE)
        transaction.set_rollback(True, "other")


def test_a_read_of_another_database_passes(inbox, entries, database):
    inbox.on(PAID)(lambda event, tx: entries.create(cents=entries.using("other").count()) and None)
    with in_a_test_case():
        deliver(inbox, connection, MESSAGE)
        assert entries.count() == 1


def test_a_routed_change_fails_the_test(entries, routed, database):
    @transaction.atomic
    def pay():
        entries.create(cents=1)
        Outbox().enqueue(connection, MESSAGE)

    with (
        in_a_test_case(),
        pytest.raises(AssertionError, match="'other'"),
        assert_enqueued(Outbox(), connection, MESSAGE),
    ):
        pay()


def test_a_change_in_two_databases_warns(entries, database):
    @transaction.atomic
    def pay():
        entries.create(cents=1)
        entries.using("other").create(cents=1)
        Outbox().enqueue(connection, MESSAGE)

    with in_a_test_case(), pytest.warns(UserWarning, match="'other'"), assert_enqueued(Outbox(), connection, MESSAGE):
        pay()


def test_a_change_before_atomic_fails_the_test(entries, database):
    def pay():
        entries.create(cents=1)
        with transaction.atomic():
            Outbox().enqueue(connection, MESSAGE)

    with (
        in_a_test_case(),
        pytest.raises(AssertionError, match="commits alone"),
        assert_enqueued(Outbox(), connection, MESSAGE),
    ):
        pay()


def test_a_message_can_do_without_a_change(entries, database):
    with in_a_test_case(), assert_enqueued(Outbox(), connection, MESSAGE):
        entries.create(cents=1)
        with transaction.atomic():
            Outbox().enqueue(connection, MESSAGE, allow_no_transaction=True)


def test_the_system_check_names_the_missing_migration(tmp_path, monkeypatch):
    (tmp_path / "shop_migrations").mkdir()
    (tmp_path / "shop_migrations/__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path)

    def check_after(name, operation):
        (tmp_path / f"shop_migrations/{name}.py").write_text(
            "from django.db import migrations\nfrom ordered_outbox import outbox_sql\n"
            f"class Migration(migrations.Migration): operations = [{operation}]"
        )
        importlib.invalidate_caches()
        with override_settings(MIGRATION_MODULES={"auth": "shop_migrations"}):
            return checks.run_checks(tags=["ordered_outbox"])

    [warning] = check_after("first", "migrations.RunSQL(outbox_sql('my shop', version=50))")
    assert f"outbox_sql('my shop', version={NEWEST})" in warning.hint
    assert check_after("second", warning.hint.partition("operation ")[2]) == []


def test_receive_commits(inbox, database):
    event = external_event()
    assert inbox.receive(**event)
    assert received(database, event) == [("acquirer", "Paid", "{}")]


def test_receive_is_refused_inside_atomic(inbox):
    with transaction.atomic(), pytest.raises(TransactionError, match="non_atomic_requests"):
        inbox.receive(**external_event())

"""One async interface to every library but Django, so that a test runs with each."""

import inspect
from contextlib import nullcontext

import asyncpg
import psycopg
from sqlalchemy import create_engine, make_url, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from support import PAID, SECRET

from ordered_outbox import AsyncInbox, Inbox, Outbox
from ordered_outbox.testing import adeliver, assert_enqueued, deliver

LIBRARIES = ["psycopg", "async-psycopg", "asyncpg", "session", "async-session", "connection", "async-connection"]


def engine_for(url, **options):
    return create_engine(make_url(url).set(drivername="postgresql+psycopg"), **options)


async def resolved(result):
    return await result if inspect.isawaitable(result) else result


async def enter(cleanup, manager):
    if hasattr(manager, "__aenter__"):
        return await cleanup.enter_async_context(manager)
    return cleanup.enter_context(manager)


async def open_library(name, url, cleanup):
    if name == "psycopg":
        tx = psycopg.connect(url)
    elif name == "async-psycopg":
        tx = await psycopg.AsyncConnection.connect(url)
    elif name == "asyncpg":
        tx = await asyncpg.connect(url)
    elif name.startswith("async"):
        engine = create_async_engine(make_url(url).set(drivername="postgresql+asyncpg"))
        cleanup.push_async_callback(engine.dispose)
        tx = AsyncSession(engine) if name == "async-session" else await engine.connect()
    else:
        engine = engine_for(url)
        cleanup.callback(engine.dispose)
        tx = Session(engine) if name == "session" else engine.connect()
    cleanup.push_async_callback(lambda: resolved(tx.close()))
    return Library(name, tx)


class Library:
    def __init__(self, name, tx):
        self.name, self.tx = name, tx
        self.is_async, self.is_sqlalchemy = name.startswith("async"), not name.endswith("pg")
        self.outbox = Outbox()
        self.inbox = (AsyncInbox if self.is_async else Inbox)(lambda: nullcontext(tx), secrets=SECRET)

    def begin(self):
        return self.tx.begin() if self.is_sqlalchemy else self.tx.transaction()

    def execute(self, sql):
        """An awaitable if the library is async."""
        return self.tx.execute(text(sql) if self.is_sqlalchemy else sql)

    async def value(self, sql):
        if self.name == "asyncpg":
            return await self.tx.fetchval(sql)
        return (await resolved((await resolved(self.execute(sql))).fetchone()))[0]

    def handle_with(self, *steps):
        """Registers a function that calls each step."""

        def blocking(event, tx):
            for step in steps:
                step()

        async def awaiting(event, tx):
            for step in steps:
                await resolved(step())

        self.inbox.on(PAID)(awaiting if self.is_async else blocking)

    async def enqueue(self, message, **options):
        method = self.outbox.aenqueue if self.is_async else self.outbox.enqueue
        return await resolved(method(self.tx, message, **options))

    async def deliver(self, message, **options):
        await resolved((adeliver if self.is_async else deliver)(self.inbox, self.tx, message, **options))

    async def respond(self, body, headers):
        return await resolved(self.inbox.respond(body, headers))

    async def assert_enqueued(self, cleanup, *messages):
        block = assert_enqueued(self.outbox, self.tx, *messages)
        await cleanup.enter_async_context(block) if self.is_async else cleanup.enter_context(block)

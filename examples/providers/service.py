"""The inbox that the recipes share. Serve `inbox.wsgi` as its handler."""

import os

import psycopg
from ordered_outbox import Inbox

inbox = Inbox(lambda: psycopg.connect(os.environ["DATABASE_URL"]), secrets=os.environ["WEBHOOK_SECRET"])


class RefusedError(Exception):
    """Respond with 400, and store nothing."""

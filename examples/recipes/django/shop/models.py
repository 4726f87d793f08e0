from django.db import models


class Order(models.Model):
    customer = models.TextField()
    cents = models.IntegerField()

    class Meta:
        db_table = "orders"


class Spent(models.Model):
    """Of the consumer, which usually has a database of its own."""

    customer = models.TextField(primary_key=True)
    cents = models.IntegerField()

    class Meta:
        db_table = "spent"


class OutboxMessage(models.Model):
    """Creating one enqueues a message. The view is write-only: queries return no rows."""

    id = models.BigAutoField(primary_key=True)
    aggregate_type = models.TextField()
    aggregate_id = models.TextField()
    event_type = models.TextField()
    payload = models.JSONField()

    class Meta:
        managed = False
        db_table = '"messages"."outbox_new_message"'

"""What a check is, and the queue and topic that each one gets for itself."""

import json
import re
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from botocore.exceptions import ClientError

from account import Account, allow_topic

type Json = dict[str, Any]
KIB, MIB = 1024, 1024 * 1024
# Codes that blame the content, as in src/transport/aws/classify.rs.
CONTENT = re.compile(
    r"InvalidMessageContents|InvalidParameter(Value|Combination)?|ParameterValueInvalid|InvalidAttribute(Value|Name)"
    r"|Missing(Required)?Parameter|BatchRequestTooLong|RequestEntityTooLarge|Validation(Error)?"
)
# Codes that say nothing about the request, and so nothing about an assumption.
UNRELATED = re.compile(r"AccessDenied|Authoriz|Token|Throttl|Internal|Unavailable|NonExistentQueue|QueueDoesNotExist")


class Differs(Exception):
    """The service contradicted the assumption."""


class Inconclusive(Exception):
    """The check could not reach the state that it tests."""


def expect(actual: object, expected: object, what: str) -> None:
    if actual != expected:
        raise Differs(f"{what}: {actual!r:.200}, expected {expected!r:.200}")


@dataclass
class Check:
    part: str
    name: str
    assumption: str
    run: Callable[[Fixture], None]
    queue: dict[str, str] = field(default_factory=dict)
    is_fifo: bool = True
    # Attributes of the queue's subscription to a topic, if it has one.
    subscription: dict[str, str] | None = None
    # A dead-letter queue of the subscription if there is one, otherwise of the queue.
    has_dead_letters: bool = False


CHECKS: list[Check] = []


def check(part: str, **resources: Any) -> Callable[[Callable[[Fixture], None]], None]:
    """Registers a function as a check. Its docstring is the assumption."""

    def register(run: Callable[[Fixture], None]) -> None:
        CHECKS.append(Check(part, run.__name__.replace("_", "-"), run.__doc__ or "", run, **resources))

    return register


def entry(body: str, group: str | None = "a", id: str | None = None, attributes: Json | None = None) -> Json:
    """A batch entry. An attribute that is a plain string gets the type String."""
    made: Json = {"MessageBody": body, "MessageDeduplicationId": id or secrets.token_hex(8)}
    if group is not None:
        made["MessageGroupId"] = group
    if attributes:
        made["MessageAttributes"] = {
            name: {"DataType": "String", "StringValue": value} if isinstance(value, str) else value
            for name, value in attributes.items()
        }
    return made


def bodies(messages: list[Json]) -> list[str]:
    return [message["Body"] for message in messages]


def short(code: str) -> str:
    return code.removeprefix("AWS.SimpleQueueService.").removesuffix("Exception")


def related_code(error: ClientError) -> str:
    """Raises the error again unless it is about the request."""
    code = short(error.response["Error"].get("Code", ""))
    if UNRELATED.search(code) or error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500:
        raise error
    return code


class Fixture:
    def __init__(self, account: Account, check: Check) -> None:
        self.account, self.check, self.sqs, self.sns = account, check, account.sqs, account.sns
        self.name = account.prefix + check.name + (".fifo" if check.is_fifo else "")
        self.dead_name = f"{account.prefix}{check.name}-dead.fifo"
        self.url = self.dead_url = self.topic = ""
        # How long a message may take to arrive.
        self.timeout = 15 if account.is_emulator else 60

    def plan(self) -> list[str]:
        planned = [f"queue {self.name}"]
        if self.check.has_dead_letters:
            planned.append(f"queue {self.dead_name}")
        if self.check.subscription is not None:
            planned.append(f"topic {self.name}, with a subscription of that queue")
        return planned

    def create(self) -> None:
        account, check = self.account, self.check
        arn, dead_arn = account.arn("sqs", self.name), account.arn("sqs", self.dead_name)
        queue, dead_letters, subscription = dict(check.queue), {}, dict(check.subscription or {})
        if check.subscription is not None:
            self.topic = account.create_topic(self.name)
            queue["Policy"], dead_letters["Policy"] = allow_topic(self.topic, arn), allow_topic(self.topic, dead_arn)
        if check.has_dead_letters:
            self.dead_url = account.create_queue(self.dead_name, dead_letters)
            if self.topic:
                subscription["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead_arn})
            else:
                queue["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead_arn, "maxReceiveCount": 1})
        self.url = account.create_queue(self.name, queue)
        if self.topic:
            account.subscribe(self.topic, arn, {"RawMessageDelivery": "true"} | subscription)

    def request(self, *entries: Json) -> Json:
        """Sends one batch, to the topic if there is one. Entries are named by their index."""
        batch = [{"Id": str(index), **entry} for index, entry in enumerate(entries)]
        if self.topic:
            for item in batch:
                item["Message"] = item.pop("MessageBody")
            response = self.sns.publish_batch(TopicArn=self.topic, PublishBatchRequestEntries=batch)
        else:
            response = self.sqs.send_message_batch(QueueUrl=self.url, Entries=batch)
        for failed in response.get("Failed", []):
            if UNRELATED.search(failed["Code"]):
                raise Inconclusive(f"an entry failed with {failed['Code']}")
        return {"Successful": [], "Failed": [], **response}

    def send(self, *entries: Json) -> list[Json]:
        """Expects every entry to be accepted, and returns the confirmations in the same order."""
        try:
            response = self.request(*entries)
        except ClientError as error:
            raise Differs(f"a valid request was rejected with {related_code(error)}") from error
        expect([failed["Code"] for failed in response["Failed"]], [], "errors of valid entries")
        expect(len(response["Successful"]), len(entries), "confirmed entries")
        return sorted(response["Successful"], key=lambda confirmed: int(confirmed["Id"]))

    def rejects(self, what: str, *entries: Json, code: str | None = None) -> None:
        """Expects the request or an entry to fail with `code`, by default with any that blames the content."""
        try:
            failed = self.request(*entries)["Failed"]
        except ClientError as error:
            failed = [{"Code": related_code(error)}]
        if not failed:
            raise Differs(f"accepted {what}")
        actual = short(failed[0]["Code"])
        if not re.fullmatch(code or CONTENT, actual):
            raise Differs(f"rejected {what} with the unexpected code {actual}")

    def poll(self, url: str | None = None, count: int = 10, visibility: int = 120) -> list[Json]:
        response = self.sqs.receive_message(
            QueueUrl=url or self.url,
            MaxNumberOfMessages=count,
            VisibilityTimeout=visibility,
            WaitTimeSeconds=2,
            MessageSystemAttributeNames=["All"],
            MessageAttributeNames=["All"],
        )
        return list(response.get("Messages", []))

    def receive(self, url: str | None = None, count: int = 10, visibility: int = 120) -> list[Json]:
        """Polls until something arrives."""
        deadline = time.monotonic() + self.timeout
        while not (messages := self.poll(url, count, visibility)):
            if time.monotonic() > deadline:
                raise Differs(f"an expected message did not arrive within {self.timeout} s")
        return messages

    def delete(self, message: Json) -> None:
        self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])

    def take(self, count: int) -> list[Json]:
        """Receives and deletes at least `count` messages."""
        taken: list[Json] = []
        while len(taken) < count:
            for message in self.receive():
                self.delete(message)
                taken.append(message)
        return taken

    def drain(self, attributes: Json | None = None) -> list[Json]:
        """Everything in the default group. A marker ends it, so absence needs no timeout."""
        self.send(entry("end", attributes=attributes))
        taken: list[Json] = []
        while "end" not in bodies(taken):
            taken += self.take(1)
        return [message for message in taken if message["Body"] != "end"]

    def attributes(self, *names: str) -> dict[str, str]:
        return dict(self.sqs.get_queue_attributes(QueueUrl=self.url, AttributeNames=names).get("Attributes", {}))

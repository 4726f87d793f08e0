"""Reads secrets and requests as JSON, and prints which secret verifies which request."""

import json
import sys

from standardwebhooks import Webhook, WebhookVerificationError


def is_valid(secret: str, body: str, headers: dict[str, str]) -> bool:
    try:
        Webhook(secret).verify(body, headers)
    except WebhookVerificationError:
        return False
    return True


given = json.load(sys.stdin.buffer)
secrets, requests = given["secrets"], given["requests"]
print(json.dumps([[is_valid(secret, **request) for secret in secrets] for request in requests]))
